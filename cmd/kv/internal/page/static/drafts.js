// Editing a value or a new key. The typed input lives in a draft, so it survives navigation.

import { announce, attempt, checkLock } from './actions.js'
import * as api from './api.js'
import { focus, h, onSubmit, textArea, valueOf } from './dom.js'
import { button, copyNote, isCopied, when, writeAttributes } from './parts.js'
import { isDirty, link, load, readOnly, set, state } from './state.js'
import { direction, headerText, visible } from './text.js'

/** @typedef {import('./state.js').Draft} Draft */

/** draftName returns the name of a draft in state.drafts. A new key is "". @param {string} bucket @param {string} key */
export const draftName = (bucket, key) => `${bucket}/${key}`

/** @param {string} bucket @returns {Draft} */
const emptyDraft = bucket => ({
  bucket, key: '', isNew: true, last: 0, text: '', headers: '', ttl: '', savedText: '', savedHeaders: '',
  json: false, compact: false, crlf: false, problem: '',
})

/** create starts a new key. */
export function create() {
  const { bucket } = state.route
  const name = draftName(bucket, '')
  if (!state.drafts.has(name)) state.drafts.set(name, emptyDraft(bucket))
  location.hash = link({ key: '', at: 0, pane: 'new' })
}

/** The length of text from which a browser stalls for a second or more to fill a text area. */
const slowLength = 500_000
const slowQuestion = 'This value is so long that the editor can freeze the page for many seconds. ' +
  'To use another editor, choose Save as file, and then Replace with a file.'

/** edit starts editing the value that the page shows. */
export function edit() {
  const { route: { bucket, key }, value } = state
  if (!value) return
  const { revision, view } = value
  if (!value.cut && (view === 'json' || view === 'text')) {
    startDraft(bucket, key, revision, value)
    return
  }
  void attempt(async () => {
    const full = await api.readValue({ bucket, key, revision, view: view === 'json' ? 'json' : 'text', full: '' })
    const run = () => startDraft(bucket, key, revision, full)
    if (full.cut || full.text.length <= slowLength) run()
    else set({ question: { text: slowQuestion, action: { label: 'Edit here', run } } })
  })
}

/** @param {string} bucket @param {string} key @param {number} last @param {api.Value} value */
function startDraft(bucket, key, last, value) {
  if (value.cut || !value.editable) {
    set({ notice: { text: 'This value is too long to edit here, or has mixed line endings. Save it as a file, edit that, and replace the value with it.' } })
    return
  }
  const text = value.text.replaceAll('\r\n', '\n')
  const headers = headerText(value.headers)
  state.drafts.set(draftName(bucket, key), {
    ...emptyDraft(bucket), key, isNew: false, last, text, headers, savedText: text, savedHeaders: headers,
    json: value.view === 'json', compact: value.compact, crlf: value.text.includes('\r\n'),
  })
  set({})
  focus('textarea')
}

/** @param {Draft} draft */
function discard(draft) {
  state.drafts.delete(draftName(draft.bucket, draft.isNew ? '' : draft.key))
  if (draft.isNew) location.hash = link({ pane: '' })
  set({})
}

/** save writes a draft. After a conflict the editor shows both values. @param {Draft} draft */
async function save(draft) {
  if (state.writing) return
  const { bucket, key } = draft
  draft.problem = ''
  set({ writing: true })
  try {
    const written = await (draft.isNew ? sendNew(draft) : send(draft, draft.last))
    discard(draft)
    location.hash = link({ key, at: 0 })
    await announce(bucket, key, draft.isNew ? 'Created' : 'Saved', written)
    await load()
  } catch (error) {
    if (!(error instanceof api.Failure)) throw error
    draft.problem = error.message
    draft.rejected = error.status === api.statusRejected || error.status === api.statusLocked
    if (error.status === api.statusConflict) await loadConflict(draft)
    checkLock(error)
  } finally {
    set({ writing: false })
  }
}

/** @param {Draft} draft @param {number} last */
function send({ bucket, key, text, headers, savedHeaders, ttl, json, compact, crlf }, last) {
  const parameters = {
    bucket, key, last, headers, unedited: savedHeaders,
    ttl: ttl || undefined, json: json ? '' : undefined, compact: json && compact ? '' : undefined,
  }
  return api.write(parameters, new Blob([crlf ? text.replaceAll('\n', '\r\n') : text]))
}

/** sendNew writes a key that has no value. It may have a delete marker. @param {Draft} draft */
async function sendNew(draft) {
  try {
    return await send(draft, 0)
  } catch (error) {
    if (!(error instanceof api.Failure) || error.status !== api.statusConflict) throw error
    const [newest] = await api.readHistory(draft.bucket, draft.key)
    if (newest?.operation === 'PUT') throw new api.Failure(`The key ${draft.key} exists.`, 0)
    return send(draft, newest?.revision ?? 0)
  }
}

/** loadConflict fetches the revision that another writer has written. @param {Draft} draft */
async function loadConflict(draft) {
  const { bucket, key } = draft
  const [newest] = await api.readHistory(bucket, key)
  if (!newest) {
    draft.last = 0
    draft.problem = 'The key has expired or was removed. Save again to create it.'
    return
  }
  const parameters = { bucket, key, revision: newest.revision, view: draft.json ? 'json' : 'text' }
  draft.theirText = newest.operation === 'PUT' ? (await api.readValue(parameters)).text : undefined
  draft.theirs = newest
  draft.problem = ''
}

/** overwrite saves a draft over the value that its conflict has shown. @param {Draft} draft */
function overwrite(draft) {
  draft.last = draft.theirs?.revision ?? 0
  draft.theirs = undefined
  return save(draft)
}

/** saveAsText saves a draft without checking that it is JSON. @param {Draft} draft */
function saveAsText(draft) {
  draft.json = false
  return save(draft)
}

/** editor returns the form for a draft. @param {Draft} draft */
export function editor(draft) {
  const { theirs, isNew } = draft
  /** @param {KeyboardEvent} event */
  const onkeydown = event => {
    if (event.key === 'Escape' && !isDirty(draft)) discard(draft)
    else if ((event.ctrlKey || event.metaKey) && (event.key === 'Enter' || event.key === 's')) void save(draft)
    else return
    event.preventDefault()
  }
  const id = `editor ${isNew ? '' : draft.key}`
  return h('form', { class: 'editor', 'data-id': id, onkeydown, onsubmit: onSubmit(() => save(draft)) },
    isNew && h('h2', {}, 'New key'),
    isNew && h('label', {}, 'Key', h('input', {
      name: 'key', value: draft.key, placeholder: 'orders.1024.state', required: true, 'data-autofocus': true,
      autocomplete: 'off', spellcheck: 'false', autocapitalize: 'off',
      oninput: /** @param {Event} event */ event => { draft.key = valueOf(event).trim() },
    })),
    h('label', {}, isNew ? 'Value' : 'New value', valueField(draft)),
    isNew && h('label', {}, 'TTL, if the key is to expire', h('input', {
      name: 'ttl', value: draft.ttl, placeholder: '90s, 24h, 7d', autocomplete: 'off', spellcheck: 'false',
      oninput: /** @param {Event} event */ event => { draft.ttl = valueOf(event).trim() },
    })),
    h('details', {},
      h('summary', {}, draft.headers ? `Headers: ${visible(draft.headers.replaceAll('\n', ', '))}` : 'Headers'),
      h('textarea', {
        'aria-label': 'Headers', spellcheck: 'false', rows: 3, placeholder: 'Author: ann',
        oninput: /** @param {Event} event */ event => {
          draft.headers = valueOf(event)
          set({}) // updates the note below
        },
      }, draft.headers)),
    copyNote('Saving copies', copiedHeaders(draft)),
    draft.problem && h('p', { class: 'problem', role: 'alert' }, visible(draft.problem), ' ',
      draft.json && !draft.rejected && button('Save as text', () => saveAsText(draft), writeAttributes())),
    theirs ? conflict(draft, theirs) : h('div', { class: 'line' },
      h('button', { type: 'submit', class: 'primary', ...writeAttributes('Ctrl+Enter') }, isNew ? 'Create' : 'Save'),
      button('Cancel', () => discard(draft)),
      readOnly() && h('span', { class: 'quiet' }, `${readOnly()} Your text stays here.`)))
}

/**
 * copiedHeaders returns the lines of the headers that the user has not edited.
 * @param {Draft} draft
 */
function copiedHeaders({ headers, savedHeaders }) {
  const typed = headers.split('\n').map(line => line.trim())
  return savedHeaders.split('\n').filter(line => line && typed.includes(line.trim()) && isCopied(line.split(':')[0]))
}

/** valueField returns the text area for the value of a draft. @param {Draft} draft */
function valueField(draft) {
  const minRows = 4
  const maxRows = 24
  const lines = draft.savedText.split('\n', maxRows).length
  const dir = () => draft.json ? 'ltr' : direction(draft.text)
  /** @param {Event} event */
  const oninput = event => {
    const field = /** @type {HTMLTextAreaElement} */ (event.target)
    draft.text = field.value
    if (field.dir !== dir()) field.dir = dir()
  }
  return textArea({
    spellcheck: 'false', dir: dir(), rows: Math.min(maxRows, Math.max(minRows, lines + 1)), oninput,
  }, draft.text)
}

/** @param {Draft} draft @param {api.Revision} theirs */
const conflict = (draft, theirs) => h('div', {
  class: 'conflict', role: 'alert', 'data-id': 'conflict', 'data-autofocus': true, tabindex: -1,
},
  h('p', {},
    h('strong', {}, 'Somebody else has changed this key while you edited it. '),
    'Nothing was written. Their value, ', when(theirs.created), ':'),
  draft.theirText === undefined
    ? h('p', {}, 'They have deleted the key.')
    : h('pre', { dir: direction(draft.theirText) }, visible(draft.theirText)),
  h('div', { class: 'line' },
    button('Write mine over theirs', () => overwrite(draft), writeAttributes()),
    button('Keep theirs', () => discard(draft))))
