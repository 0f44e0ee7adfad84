// The entry point. It connects the page to its URL, the keyboard and the events of the server.

import { service } from './api.js'
import { fillTextAreas, focus, morph } from './dom.js'
import { followDrafts } from './drafts.js'
import { page } from './frame.js'
import { askForPreview, hasOpenChoice, revisitPreview, selectionOf } from './selection.js'
import {
  bucket, defaultRows, forgetHeld, isDirty, isEdited, isOutage, link, listener, load, maxUnfolded, readRoute, rollbackOf, set, state,
} from './state.js'

listener.changed = render

/** render redraws the page. A dialog or an element with data-autofocus takes the focus when it appears, but not from a search. */
function render() {
  if (!state.question) document.querySelector('dialog')?.close() // returns the focus to its opener
  const focused = document.activeElement
  const before = new Set(document.querySelectorAll('[data-autofocus]'))
  morph(document.body, page())
  fillTextAreas()

  const dialog = document.querySelector('dialog')
  const appeared = [...document.querySelectorAll('[data-autofocus]')].find(element => !before.has(element))
  if (dialog && !dialog.open) dialog.showModal()
  else if (appeared instanceof HTMLElement && !(focused?.matches('input[type=search]') && focused.checkVisibility())) appeared.focus()
  else if (focused !== document.body && !focused?.checkVisibility()) focus('.detail')
  document.title = [state.route.key, state.route.bucket, 'kv'].filter(Boolean).join(' · ')
}

/** The URL that followRoute has last seen. */
let followedURL = ''

/** followRoute shows what the URL selects. */
function followRoute() {
  const next = readRoute()
  const { route } = state
  if (next.bucket !== route.bucket) {
    Object.assign(state, { open: new Map([['', defaultRows]]), unfolded: false, listing: null, shreds: null, revisions: null })
  }
  if (next.search !== route.search || next.at !== route.at) state.listing = null
  if (next.at !== route.at && !next.key) state.revisions = null
  if (next.bucket !== route.bucket || next.key !== route.key || next.at !== route.at) {
    Object.assign(state, { value: null, view: '', full: false, compared: null, comparison: null })
  }
  if (next.bucket !== route.bucket || next.key !== route.key || next.pane !== route.pane) {
    Object.assign(state, { formProblem: '', began: null })
    for (const [name, settings] of state.settings) if (!isEdited(settings)) state.settings.delete(name)
  }
  if (rollbackOf(next) !== rollbackOf(route)) Object.assign(state, { preview: null, previewRows: defaultRows })
  // Back, Forward and a reload find an entry that is already marked as visited. So does the second hashchange
  // event after two quick changes of the URL, but it sees the same URL as the first.
  const isRevisit = history.state !== null && location.href !== followedURL
  followedURL = location.href
  history.replaceState('visited', '')
  if (rollbackOf(next) && isRevisit) revisitPreview(next.bucket)
  else if (rollbackOf(next) && (selectionOf(next.bucket).isDone || rollbackOf({ ...next, search: route.search }) !== rollbackOf(route))) {
    askForPreview(next, next.bucket === route.bucket && rollbackOf(route) !== '')
  }
  if (next.key !== route.key) {
    state.revisions = null
    // Expand the folders that contain the key.
    for (let dot = next.key.indexOf('.'); dot >= 0 && dot < maxUnfolded; dot = next.key.indexOf('.', dot + 1)) {
      const folder = next.key.slice(0, dot + 1)
      if (!state.open.has(folder)) state.open.set(folder, defaultRows)
    }
  }
  set({ route: next, question: null })
  selectDefault()
  void load()
}
addEventListener('hashchange', followRoute)

let refreshing = false
let changedAgain = false

/** refresh reloads the page's data after a change. It spends at most a third of the time loading. */
async function refresh() {
  const minPause = 200
  if (isOutage()) return // its end causes a refresh
  if (refreshing) {
    changedAgain = true
    return
  }
  refreshing = true
  const began = Date.now()
  await Promise.all([load(true), followDrafts()])
  setTimeout(() => {
    refreshing = false
    if (!changedAgain) return
    changedAgain = false
    void refresh()
  }, Math.max(minPause, 2 * (Date.now() - began)))
}

/** @type {EventSource | undefined} */
let stream
/** @type {number | undefined} */
let watchdog
/** The data of the newest event, until it is shown. */
let unshown = ''

/** watchedBuckets returns the state of the selected bucket and of those with drafts, as text. */
function watchedBuckets() {
  const names = [state.route, ...state.drafts.values()].map(place => place.bucket)
  return JSON.stringify(state.server?.buckets.filter(({ name }) => names.includes(name)))
}

/**
 * showServer shows the newest event. Busy buckets can cause events faster than the page redraws.
 * In an outage, the last known buckets remain.
 */
function showServer() {
  if (!unshown) return
  const server = JSON.parse(unshown)
  unshown = ''
  if (server.error) Object.assign(server, { buckets: state.server?.buckets ?? [], unavailable: state.server?.unavailable })
  const before = watchedBuckets()
  const wasOutage = isOutage()
  const created = bucket()?.created
  service.isRunning = server.service === 'running'
  Object.assign(state, { server, disconnected: false })
  if (created && created !== (bucket()?.created ?? created)) {
    forgetHeld()
    selectionOf(state.route.bucket).chosen.clear() // those were the keys of another bucket
  }
  if (wasOutage) state.problem = ''
  if (wasOutage && state.chart.problem) state.chart = { id: '' }
  if (wasOutage && state.backup.problem) state.backup = { id: '' }
  set({})
  selectDefault()
  if (wasOutage || before !== watchedBuckets()) void refresh()
}

/**
 * connect subscribes to the state of the buckets. A hidden page does not, because browsers allow
 * only a few streams for each host. The first event is the current state, so nothing is missed.
 */
function connect() {
  stream?.close()
  clearTimeout(watchdog)
  if (document.hidden) return
  stream = new EventSource('events')
  stream.onmessage = event => {
    resetWatchdog()
    if (!unshown) setTimeout(showServer)
    unshown = event.data
  }
  stream.addEventListener('alive', resetWatchdog)
  stream.onerror = () => {
    showServer()
    set({ disconnected: true })
    if (stream?.readyState === EventSource.CLOSED) watchdog = setTimeout(connect, 2000)
  }
  resetWatchdog()
}

/** selectDefault selects the bucket that changed last, if nothing is selected and the window is wide. */
function selectDefault() {
  if (state.route.bucket || state.route.pane || !matchMedia('(min-width: 60rem)').matches) return
  if (location.hash.length > 1) return // a navigation is pending
  const [first] = (state.server?.buckets ?? []).toSorted((a, b) => (b.updated ?? '').localeCompare(a.updated ?? ''))
  if (first) location.replace(link({ bucket: first.name }))
}

/** resetWatchdog reconnects the page if the server misses two heartbeats from now on. */
function resetWatchdog() {
  clearTimeout(watchdog)
  watchdog = setTimeout(() => {
    set({ disconnected: true })
    connect()
  }, 25_000)
}

document.addEventListener('visibilitychange', connect)
addEventListener('reconnect', connect)
addEventListener('beforeunload', event => {
  const { drafts, settings, remaining } = state
  const hasText = [...drafts.values()].some(isDirty) || [...settings.values()].some(isEdited)
  if (hasText || hasOpenChoice() || remaining.length > 0) event.preventDefault()
})
setInterval(() => {
  if (document.hidden) return
  set({}) // updates relative times
  // An expiry in an idle directory sends no event, and neither does the shred of a key that only a backup has.
  const hasExpired = state.revisions?.some(({ expires }) => expires && Date.parse(expires) < Date.now())
  const holdsValues = state.newer || state.drafts.size > 0 || state.preview || state.backup.history
  if ((hasExpired || holdsValues || state.mayRecover) && !state.loading) void refresh()
}, 5000)

// "/" focuses the search. The arrow keys move in a list, and expand and collapse folders.
// Enter on a key moves to its details.
document.addEventListener('keydown', event => {
  const target = /** @type {HTMLElement} */ (event.target)
  const typing = target.matches('input, textarea')
  if (event.ctrlKey || event.metaKey || event.altKey) return
  if (event.key === '/' && !typing) focus('input[type=search]')
  else if (event.key === 'ArrowDown' && target.matches('input[type=search]')) focus('.tree .row')
  else if ((event.key === 'ArrowDown' || event.key === 'ArrowUp') && target.closest('.tree, .buckets')) {
    const list = target.closest('section, nav')
    const rows = /** @type {HTMLElement[]} */ ([...list?.querySelectorAll('.row, .buckets a') ?? []])
    rows[rows.indexOf(target) + (event.key === 'ArrowDown' ? 1 : -1)]?.focus()
  } else if (event.key === 'Enter' && !event.shiftKey && target.matches('.tree a.row')) {
    location.hash = target.getAttribute('href') ?? ''
    followRoute()
    focus('.detail')
  } else if (event.key === 'ArrowRight' && target.matches('.folder[aria-expanded=false]')) target.click()
  else if (event.key === 'ArrowLeft' && target.matches('.folder[aria-expanded=true]')) target.click()
  else return
  event.preventDefault()
})

followRoute()
connect()
