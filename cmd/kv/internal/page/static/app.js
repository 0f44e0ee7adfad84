// Connects the page with its address, the keyboard and the server.

import { focus } from './actions.js'
import { morph } from './dom.js'
import { page } from './frame.js'
import { bucket, link, listener, load, readRoute, set, state } from './state.js'

listener.changed = () => {
  const focused = document.activeElement
  morph(document.body, page())
  if (focused !== document.body && !focused?.checkVisibility()) focus('.detail') // what had the focus has gone
  document.title = [state.route.key, state.route.bucket, 'kv'].filter(Boolean).join(' · ')
}

function follow() {
  const next = readRoute()
  const { route } = state
  if (next.bucket !== route.bucket) Object.assign(state, { open: new Map([['', 200]]), unfolded: false, listing: null, revisions: null })
  if (next.bucket !== route.bucket || next.key !== route.key || next.at !== route.at) {
    Object.assign(state, { value: null, view: '', full: false, compared: null, comparison: null })
  }
  if (next.key !== route.key) {
    state.revisions = null
    // The tree shows where the key is.
    for (let dot = next.key.indexOf('.'); dot >= 0; dot = next.key.indexOf('.', dot + 1)) {
      const folder = next.key.slice(0, dot + 1)
      if (!state.open.has(folder)) state.open.set(folder, 200)
    }
  }
  set({ route: next })
  choose()
  void load()
}
addEventListener('hashchange', follow)

// The server sends the state of all buckets whenever one has changed. The page then reads again what it shows,
// but spends at most a third of the time on that.
let pending = false
async function refresh() {
  if (pending) return
  pending = true
  const began = Date.now()
  await load(true)
  setTimeout(() => { pending = false; if (stale) { stale = false; void refresh() } }, Math.max(200, 2 * (Date.now() - began)))
}
let stale = false

/** @type {EventSource | undefined} */
let stream
/** @type {number | undefined} */
let silence

// Hidden pages do not listen, because browsers allow only a few streams. A new stream begins with the present state.
function connect() {
  stream?.close()
  clearTimeout(silence)
  if (document.hidden) return
  stream = new EventSource('events')
  stream.onmessage = event => {
    heard()
    const before = JSON.stringify(bucket())
    const { lost } = state
    set({ server: JSON.parse(event.data), lost: false })
    choose()
    if (!lost && before === JSON.stringify(bucket())) return
    if (pending) stale = true
    else void refresh()
  }
  stream.addEventListener('alive', heard)
  stream.onerror = () => {
    set({ lost: true })
    if (stream?.readyState === EventSource.CLOSED) silence = setTimeout(connect, 2000)
  }
  heard()
}

/** choose shows the bucket that has changed last, if there is room for more than the list of buckets. */
function choose() {
  const [first] = (state.server?.buckets ?? []).toSorted((a, b) => (b.updated ?? '').localeCompare(a.updated ?? ''))
  if (!state.route.bucket && first && matchMedia('(min-width: 60rem)').matches) location.replace(link({ bucket: first.name }))
}

/** heard notes that the server is there. If it is silent for long, the page connects again. */
function heard() {
  clearTimeout(silence)
  silence = setTimeout(() => { set({ lost: true }); connect() }, 25_000)
}
document.addEventListener('visibilitychange', connect)
addEventListener('reconnect', connect)
addEventListener('beforeunload', event => {
  if ([...state.drafts.values()].some(draft => draft.text !== draft.saved)) event.preventDefault()
})
setInterval(() => {
  if (document.hidden) return
  set({}) // times pass
  if (state.newer) void refresh()
}, 5000)

// "/" goes to the search. Arrows move in a list, and open and close folders.
document.addEventListener('keydown', event => {
  const target = /** @type {HTMLElement} */ (event.target)
  const typing = target.matches('input, textarea')
  if (event.ctrlKey || event.metaKey || event.altKey) return
  if (event.key === '/' && !typing) focus('input[type=search]')
  else if (event.key === 'ArrowDown' && target.matches('input[type=search]')) focus('.tree .row')
  else if ((event.key === 'ArrowDown' || event.key === 'ArrowUp') && target.closest('.tree, .buckets')) {
    const rows = /** @type {HTMLElement[]} */ ([...target.closest('section, nav')?.querySelectorAll('.row, .buckets a') ?? []])
    rows[rows.indexOf(target) + (event.key === 'ArrowDown' ? 1 : -1)]?.focus()
  } else if (event.key === 'ArrowRight' && target.matches('.folder[aria-expanded=false]')) target.click()
  else if (event.key === 'ArrowLeft' && target.matches('.folder[aria-expanded=true]')) target.click()
  else return
  event.preventDefault()
})

follow()
connect()
