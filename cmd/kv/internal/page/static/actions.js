// What a person can do. Each write names the revision that it replaces, so it never overwrites another one.

import * as api from './api.js'
import { bucket as chosenBucket, link, load, set, shown, state } from './state.js'

/** @param {string} bucket @param {string} key */
export const draftName = (bucket, key) => bucket + '/' + key

/** toggle opens or closes a folder. @param {string} prefix */
export function toggle(prefix) {
  if (!state.open.delete(prefix)) state.open.set(prefix, 200)
  return load()
}

/** showMore shows more rows of a folder. @param {string} prefix */
export function showMore(prefix) {
  state.open.set(prefix, (state.open.get(prefix) ?? 200) * 3)
  return load()
}

/**
 * attempt calls f. If a write was rejected, the page says why.
 * @param {() => Promise<void>} f
 */
async function attempt(f) {
  if (state.writing) return
  set({ writing: true })
  try {
    await f()
  } catch (error) {
    if (!(error instanceof api.Failure)) throw error
    const text = error.status === 409 ? 'Nothing was written, because somebody else has changed the key in the meantime.' : error.message
    set({ notice: { text } })
    checkLock(error)
  } finally {
    state.writing = false
  }
  await load()
}

/** undo writes the state that a key had before its newest revision. @param {string} bucket @param {api.Revision} newest */
export const undo = (bucket, { key, revision: last }) => attempt(async () => {
  await api.revert({ bucket, key, last })
  await done(bucket, key, 'Took back the last change of')
})

/** checkLock makes the page learn whether it can write, if another program has the directory open. @param {api.Failure} error */
const checkLock = error => error.status === 423 && dispatchEvent(new Event('reconnect'))

/** restore writes the value of an older revision again. @param {api.Revision} old @param {api.Revision} newest */
export const restore = (old, newest) => attempt(async () => {
  const { bucket, key } = state.route
  await api.revert({ bucket, key, to: old.revision, last: newest.revision })
  await done(bucket, key, `Restored revision ${old.revision} of`)
  if (state.route.at) location.hash = link({ at: 0 })
})

/** remove deletes the chosen key. @param {api.Revision} newest */
export const remove = newest => attempt(async () => {
  const { bucket, key } = state.route
  await api.write({ bucket, key, last: newest.revision, delete: '' })
  await done(bucket, key, 'Deleted')
})

/** bringBack makes the bucket as it was, after a preview. */
export const bringBack = () => attempt(async () => {
  const { route: { bucket, at }, preview } = state
  if (!preview) return
  const { newest, count } = await api.bringBack({ bucket, at, newest: preview.newest })
  location.hash = link({ at: 0, key: '' })
  offer(`Brought back ${keys(count)} as of revision ${at}.`, { bucket, at: preview.newest, newest })
})

/** @param {number} n */
const keys = n => `${n.toLocaleString('en')} ${n === 1 ? 'key' : 'keys'}`

/** keepsOlder reports whether the chosen bucket keeps the state before a change. */
export const keepsOlder = () => (chosenBucket()?.history ?? 1) > 1

/** offer says what was done to several keys, and offers to take it back if that can work. @param {string} text @param {api.Parameters} back */
function offer(text, back) {
  const act = () => attempt(async () => {
    const { unknown } = await api.bringBack(back)
    set({ notice: unknown.length > 0 ? { text: `The bucket has not kept the earlier state of ${keys(unknown.length)}, which stay as they are.` } : null })
  })
  set({ notice: keepsOlder() ? { text, action: 'Undo all', act } : { text } })
}

/** askToDelete asks whether all keys of a folder are to be deleted. @param {string} prefix */
export const askToDelete = prefix => attempt(async () => {
  const { bucket } = state.route
  const { count, newest } = await api.previewBack(bucket, 0, prefix)
  const text = `Delete ${keys(count)} that begin with ${prefix}?` + (keepsOlder() ? '' : ' The bucket keeps no older values, so they cannot all come back.')
  set({ notice: { text, action: `Delete ${keys(count)}`, act: () => attempt(async () => {
    const after = await api.bringBack({ bucket, at: 0, newest, prefix })
    offer(`Deleted ${keys(after.count)}.`, { bucket, at: newest, newest: after.newest, prefix })
  }) } })
})

/** goTo shows the bucket as it was at a time that a person has typed. @param {string} text */
export const goTo = text => attempt(async () => {
  const { revision } = await api.readMoment(state.route.bucket, text)
  set({ notice: revision ? null : { text: 'Nothing was written since then.' } })
  location.hash = link({ at: revision })
})

/** createBucket creates a bucket from the fields of a form. @param {HTMLFormElement} form */
export const createBucket = form => attempt(async () => {
  const fields = new FormData(form)
  const bucket = String(fields.get('bucket')).trim()
  await api.createBucket(bucket, Number(fields.get('history')))
  location.hash = link({ bucket, key: '', at: 0, search: '' })
})

/** done says what was written, and offers to take it back. @param {string} bucket @param {string} key @param {string} what */
async function done(bucket, key, what) {
  const [newest] = await api.readHistory(bucket, key)
  const notice = { text: `${what} ${key}.`, undo: newest, bucket }
  set({ notice })
  setTimeout(() => state.notice === notice && set({ notice: null }), 15_000)
}

/** edit begins to edit the value that the page shows. */
export async function edit() {
  const { bucket, key } = state.route
  const revision = shown()
  if (!revision || !state.value) return
  let value = state.value
  if (value.cut || value.view !== 'json' && value.view !== 'text') {
    value = await api.readValue({ bucket, key, revision: revision.revision, view: value.view === 'json' ? 'json' : 'text', full: '' })
  }
  if (value.cut || !value.editable) {
    set({ notice: { text: 'This page cannot edit the value: it is too long, or has line ends that a text field would change. Use kv put.' } })
    return
  }
  const text = value.text.replaceAll('\r\n', '\n')
  state.drafts.set(draftName(bucket, key), {
    bucket, key, isNew: false, text, saved: text, last: revision.revision, json: value.view === 'json', compact: value.compact,
    windows: value.text.includes('\r\n'), headers: headerText(value.headers), problem: '',
  })
  set({})
  focus('textarea')
}

/** headerText returns headers as lines. @param {Record<string, string[]> | undefined} headers */
export const headerText = headers => Object.entries(headers ?? {}).flatMap(([name, all]) => all.map(value => `${name}: ${value}`)).join('\n')

/** saveAsText saves a draft that is not JSON any more. @param {Draft} draft */
export function saveAsText(draft) {
  draft.json = false
  return save(draft)
}

/** create begins a new key. */
export function create() {
  const { bucket } = state.route
  const name = draftName(bucket, '')
  if (!state.drafts.has(name)) {
    state.drafts.set(name, {
      bucket, key: '', isNew: true, text: '', saved: '', last: 0, json: false, compact: false, windows: false, headers: '', problem: '',
    })
  }
  location.hash = link({ key: '', at: 0, pane: 'new' })
  setTimeout(() => focus('input[name=key]'))
}

/** cancel forgets a draft. @param {Draft} draft */
export function cancel(draft) {
  state.drafts.delete(draftName(draft.bucket, draft.isNew ? '' : draft.key))
  if (draft.isNew) location.hash = link({ pane: '' })
  set({})
}

/** save writes a draft. If somebody else was faster, the page shows both values. @param {Draft} draft */
export async function save(draft) {
  const { bucket, key, json, compact } = draft
  if (state.writing) return
  draft.problem = ''
  set({ writing: true })
  try {
    const text = draft.windows ? draft.text.replaceAll('\n', '\r\n') : draft.text
    const send = () => api.write({ bucket, key, last: draft.last, json: json ? '' : undefined, compact: json && compact ? '' : undefined, headers: draft.headers }, new Blob([text]))
    try {
      await send()
    } catch (error) {
      // A new key can have had a value before, and then follows its marker.
      const [newest] = draft.isNew && error instanceof api.Failure && error.status === 409 ? await api.readHistory(bucket, key) : []
      if (!newest) throw error
      if (newest.operation === 'PUT') throw new api.Failure(`The key ${key} exists.`, 0)
      draft.last = newest.revision
      await send()
    }
    cancel(draft)
    location.hash = link({ key, at: 0 })
    await done(bucket, key, draft.isNew ? 'Created' : 'Saved')
    await load()
  } catch (error) {
    if (!(error instanceof api.Failure)) throw error
    draft.problem = error.message
    if (error.status === 409) await showConflict(draft)
    checkLock(error)
  } finally {
    set({ writing: false })
  }
}

/** showConflict reads what somebody else has written. @param {Draft} draft */
async function showConflict(draft) {
  const { bucket, key } = draft
  const [newest] = await api.readHistory(bucket, key)
  draft.problem = ''
  draft.theirs = newest
  draft.theirText = newest?.operation === 'PUT'
    ? (await api.readValue({ bucket, key, revision: newest.revision, view: draft.json ? 'json' : 'text' })).text
    : undefined
}

/** saveOver writes a draft over the value that its conflict has shown. @param {Draft} draft */
export function saveOver(draft) {
  draft.last = draft.theirs?.revision ?? 0
  draft.theirs = undefined
  return save(draft)
}

/** upload replaces the value by a file. @param {File} file @param {api.Revision} newest */
export const upload = (file, newest) => attempt(async () => {
  const { bucket, key } = state.route
  await api.write({ bucket, key, last: newest.revision }, file)
  await done(bucket, key, 'Replaced')
})

/** focus moves the focus to an element of the page. @param {string} selector */
export function focus(selector) {
  const element = document.querySelector(selector)
  if (element instanceof HTMLElement) element.focus()
  if (element instanceof HTMLTextAreaElement && !element.value.includes('\n')) element.setSelectionRange(element.value.length, element.value.length)
}

/** @typedef {import('./state.js').Draft} Draft */
