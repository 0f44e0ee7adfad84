// The right pane: the newest changes of a bucket, or a key with its value and history.

import * as actions from './actions.js'
import { address } from './api.js'
import { h } from './dom.js'
import { button, contrast, differences, keyLink, undoButton, verb, when, writable } from './parts.js'
import { bucket, link, load, set, shown, state } from './state.js'
import { count, fullTime, left, size, visible } from './text.js'

/** @typedef {import('./api.js').Revision} Revision */
/** @typedef {import('./state.js').Draft} Draft */

export function detail() {
  const { route, drafts, revisions, problem, preview } = state
  if (route.pane === 'bucket') return bucketForm()
  if (!route.bucket) return welcome()
  if (!bucket() && state.server) return h('p', { class: 'empty' }, 'There is no bucket of this name.')
  if (route.pane === 'new') {
    const draft = drafts.get(actions.draftName(route.bucket, ''))
    if (draft) return editor(draft)
  }
  if (problem) return h('p', { class: 'problem', role: 'alert' }, visible(problem))
  if (!revisions) return h('p', { class: 'empty' }, 'Loading…')
  if (route.pane === 'back' && route.at) return preview ? backPane(preview) : h('p', { class: 'empty' }, 'Comparing…')
  return route.key ? keyPane(revisions) : changesPane(revisions)
}

/** backPane shows what changes if the bucket becomes as it was. @param {import('./api.js').Preview} preview */
function backPane({ changes, count: all, unknown, gone }) {
  const reason = writable() ? undefined : state.server?.locked
  return h('section', { 'data-id': 'back', 'aria-label': 'Bring it back' },
    h('h2', {}, `Back to revision ${state.route.at}`),
    h('p', {}, all === 0 ? (unknown.length > 0 || gone ? 'Nothing can be brought back.' : 'Nothing is different now.') : 'This changes as follows. ' +
      (actions.keepsOlder() ? 'Each key gets a new revision, so you can take it back.' : 'The bucket keeps no older values, so the present ones are lost.')),
    unknown.length > 0 && h('p', { class: 'conflict' }, `The bucket has not kept the state of ${count(unknown.length, 'key')} from that time, which stay as they are: `,
      visible(unknown.slice(0, 20).join(', ')), unknown.length > 20 && ' and others'),
    gone && h('p', { class: 'conflict' }, 'Keys that were deleted since, and removed with their history, cannot come back.'),
    all > 0 && h('div', { class: 'line' },
      button(`Change ${count(all, 'key')}`, actions.bringBack, { class: 'primary', disabled: reason ? true : undefined, title: reason }),
      h('a', { href: link({ pane: '' }), class: 'button' }, 'Cancel')),
    h('ol', { class: 'changes' }, ...changes.map(r => h('li', { 'data-id': r.key },
      h('div', { class: 'line' }, keyLink(r.key), h('span', { class: 'quiet' }, r.operation === 'PUT' ? '' : 'is deleted')), summary(r)))),
    all > changes.length && h('p', { class: 'quiet' }, `and ${count(all - changes.length, 'other key')}`))
}

/** bucketForm asks for the name of a new bucket. */
const bucketForm = () => h('form', {
  class: 'editor', 'data-id': 'bucket', onsubmit: /** @param {Event} event */ event => {
    event.preventDefault()
    return actions.createBucket(/** @type {HTMLFormElement} */ (event.target))
  },
},
  h('h2', {}, 'New bucket'),
  h('label', {}, 'Name', h('input', { name: 'bucket', required: true, pattern: '[a-zA-Z0-9_\\-]+', title: 'a-z A-Z 0-9 - _', autocomplete: 'off', spellcheck: 'false' })),
  h('label', {}, 'Older values that it keeps of each key, from 1 to 64', h('input', { name: 'history', type: 'number', min: 1, max: 64, value: 10 })),
  h('div', { class: 'line' }, h('button', { type: 'submit', class: 'primary', disabled: writable() ? undefined : true }, 'Create'),
    h('a', { href: link({ pane: '' }), class: 'button' }, 'Cancel')))

function welcome() {
  const buckets = state.server?.buckets ?? []
  if (!state.server) return h('p', { class: 'empty' }, 'Connecting…')
  return buckets.length > 0
    ? h('p', { class: 'empty' }, 'Choose a bucket.')
    : h('p', { class: 'empty' }, 'There are no buckets yet. This creates one that keeps five revisions of each key: ', h('code', {}, state.server.add))
}

/** @param {Revision[]} list */
function changesPane(list) {
  const newest = new Set()
  return h('section', { 'data-id': 'changes', 'aria-label': 'Recent changes' },
    h('div', { class: 'line' }, h('h2', {}, state.route.at ? 'Changes until then' : 'Recent changes'),
      state.newer && button('Show newer changes', () => load(), { class: 'newer' })),
    list.length === 0 && h('p', { class: 'empty' }, 'Nothing was written yet.'),
    h('ol', { class: 'changes' }, ...list.map(r => {
      const first = !newest.has(r.key)
      newest.add(r.key)
      return h('li', { 'data-id': `${r.revision}`, class: fresh(r) },
        h('div', { class: 'line' }, keyLink(r.key), h('span', { class: 'quiet' }, verb(r).toLowerCase(), ' ', moment(r)), first && undoButton(r)),
        summary(r))
    })))
}

/** fresh marks what has just changed. @param {{created?: string}} r */
export const fresh = r => r.created && Date.now() - Date.parse(r.created) < 4000 ? 'fresh' : undefined

/** summary shows what a revision has changed. @param {Revision} r */
function summary(r) {
  if (r.operation === 'PURGE') return h('p', { class: 'quiet' }, 'Its value and its history were removed.')
  return r.changes.length > 0 ? differences(r.changes) : h('p', { class: 'quiet' }, `The value has ${size(r.size)}.`)
}

/** moment is a link to the bucket as it was at a revision. @param {Revision} r */
const moment = r => h('a', { href: link({ at: r.revision }), class: 'moment', title: `The bucket as it was at revision ${r.revision}` }, when(r.created))

/** @param {Revision[]} revisions */
function keyPane(revisions) {
  const { route, drafts } = state
  const now = shown()
  const newest = revisions[0]
  const draft = drafts.get(actions.draftName(route.bucket, route.key))
  return h('section', { 'data-id': 'key ' + route.key, 'aria-label': 'Key' },
    h('a', { href: link({ key: '', pane: 'changes' }), class: 'back' }, '‹ Recent changes'),
    h('h2', { class: 'key' }, visible(route.key)),
    !now && h('p', { class: 'empty' }, route.at ? 'The bucket has no revision of this key from that time.' : 'This key has no value and no history.'),
    now && h('div', { class: 'headline ' + (fresh(now) ?? ''), 'data-id': `headline ${now.revision}` },
      h('div', { class: 'line' }, h('strong', {}, verb(now), ' ', when(now.created)),
        now.expires && h('span', { class: 'quiet', title: fullTime(now.expires) }, `expires in ${left(now.expires)}`),
        !route.at && undoButton(now)),
      summary(now),
      now.before !== null && now.before > 0 && (now.changes.length === 0 || now.changes.length > 4) && !state.compared && button('Show the difference', () => {
        set({ compared: { from: now.before ?? 0, to: now.revision } })
        return load()
      }),
      now.before === null && h('p', { class: 'quiet' }, `The value before is not known. The bucket keeps ${count(bucket()?.history ?? 1, 'revision')} of each key.`)),
    draft ? editor(draft) : comparisonPane() || now?.operation === 'PUT' && valuePane(now, newest),
    revisions.length > 0 && historyPane(revisions))
}

const viewNames = /** @type {Record<string, string>} */ ({ json: 'JSON', text: 'Text', image: 'Image', bytes: 'Bytes' })

/** @param {Revision} now @param {Revision} newest */
function valuePane(now, newest) {
  const { value, route } = state
  if (!value) return h('p', { class: 'quiet' }, 'Loading…')
  const raw = address('raw', { bucket: route.bucket, key: route.key, revision: now.revision })
  const reason = writable() ? undefined : state.server?.locked
  const write = { disabled: reason ? true : undefined, title: reason }
  return h('section', { 'data-id': 'value', 'aria-label': 'Value' },
    h('div', { class: 'line tools' },
      h('div', { class: 'tabs', role: 'group', 'aria-label': 'Show the value as' }, ...value.views.map(view =>
        button(viewNames[view], () => { set({ view }); return load() }, { 'aria-pressed': String(view === value.view) }))),
      h('span', { class: 'quiet' }, size(value.size)),
      route.at > 0 && now !== newest && button('Restore this value', () => actions.restore(now, newest), write),
      !route.at && value.views.includes('text') && button('Edit', actions.edit, { ...write, accesskey: 'e' }),
      !route.at && !value.views.includes('text') && fileButton(newest, write),
      !route.at && button('Delete', () => actions.remove(newest), write),
      h('a', { href: raw, download: route.key, class: 'button' }, 'Save as file')),
    value.headers && h('ul', { class: 'quiet', 'aria-label': 'Headers' }, ...Object.entries(value.headers).map(([name, all]) => h('li', {}, visible(`${name}: ${all.join(', ')}`)))),
    value.view === 'image'
      ? h('img', { src: raw, alt: `The value of ${route.key}` })
      : h('pre', { tabindex: 0, dir: value.view === 'bytes' ? 'ltr' : 'auto', 'aria-label': 'Value' }, value.size === 0 ? h('i', {}, 'empty') : visible(value.text)),
    value.cut && h('p', { class: 'quiet' }, 'This is the beginning. ', value.view !== 'bytes' && !state.full && button('Show more', () => { set({ full: true }); return load() })))
}

/** fileButton replaces a value that is not text. @param {Revision} newest @param {Record<string, unknown>} more */
const fileButton = (newest, more) => h('label', { class: 'button' }, 'Replace by a file', h('input', {
  ...more, type: 'file', onchange: /** @param {Event} event */ event => {
    const file = /** @type {HTMLInputElement} */ (event.target).files?.[0]
    return file && actions.upload(file, newest)
  },
}))

/** @param {Draft} draft */
function editor(draft) {
  const { theirs, isNew } = draft
  const keydown = /** @param {KeyboardEvent} event */ event => {
    if (event.key === 'Escape' && draft.text === draft.saved) actions.cancel(draft)
    else if ((event.ctrlKey || event.metaKey) && (event.key === 'Enter' || event.key === 's')) void actions.save(draft)
    else return
    event.preventDefault()
  }
  return h('form', {
    class: 'editor', 'data-id': 'editor ' + (isNew ? '' : draft.key), onkeydown: keydown,
    onsubmit: /** @param {Event} event */ event => { event.preventDefault(); return actions.save(draft) },
  },
    isNew && h('h2', {}, 'New key'),
    isNew && h('label', {}, 'Key', h('input', {
      name: 'key', required: true, autocomplete: 'off', spellcheck: 'false', autocapitalize: 'off', value: draft.key, placeholder: 'orders.1024.state',
      oninput: /** @param {Event} event */ event => { draft.key = /** @type {HTMLInputElement} */ (event.target).value.trim() },
    })),
    h('label', {}, isNew ? 'Value' : 'New value', h('textarea', {
      'data-id': 'text', spellcheck: 'false', dir: 'auto', rows: Math.min(24, Math.max(4, draft.saved.split('\n').length + 1)),
      oninput: /** @param {Event} event */ event => { draft.text = /** @type {HTMLTextAreaElement} */ (event.target).value },
    }, draft.text)),
    h('details', {}, h('summary', {}, draft.headers ? `Headers: ${visible(draft.headers.replaceAll('\n', ', '))}` : 'Headers'), h('textarea', {
      'data-id': 'headers', 'aria-label': 'Headers', spellcheck: 'false', rows: 3, placeholder: 'Author: ann',
      oninput: /** @param {Event} event */ event => { draft.headers = /** @type {HTMLTextAreaElement} */ (event.target).value },
    }, draft.headers)),
    draft.problem && h('p', { class: 'problem', role: 'alert' }, visible(draft.problem), ' ',
      draft.json && button('Save as text', () => actions.saveAsText(draft))),
    theirs && h('div', { class: 'conflict', role: 'alert' },
      h('p', {}, h('strong', {}, 'Somebody else has changed this key while you edited it. '), 'Nothing was written. Their value, ', when(theirs.created), ':'),
      draft.theirText === undefined ? h('p', {}, 'They have deleted the key.') : h('pre', { dir: 'auto' }, visible(draft.theirText)),
      h('div', { class: 'line' }, button('Write mine over theirs', () => actions.saveOver(draft)), button('Keep theirs', () => actions.cancel(draft)))),
    !theirs && h('div', { class: 'line' },
      h('button', { type: 'submit', class: 'primary', title: 'Ctrl+Enter', disabled: writable() ? undefined : true }, isNew ? 'Create' : 'Save'),
      button('Cancel', () => actions.cancel(draft)),
      !writable() && h('span', { class: 'quiet' }, state.server?.locked ?? 'There is no connection. Your text stays here.')))
}

/** @param {Revision[]} revisions newest first */
function historyPane(revisions) {
  const { compared } = state
  const newest = revisions[0]
  /** @param {'from' | 'to'} side @param {Revision} r */
  const choice = (side, r) => h('input', {
    type: 'radio', name: side, checked: compared?.[side] === r.revision, 'aria-label': `Compare ${side} revision ${r.revision}`,
    onchange: () => {
      const to = side === 'to' ? r.revision : compared?.to ?? newest.revision
      set({ compared: { from: side === 'from' ? r.revision : compared?.from ?? r.before ?? 0, to } })
      return load()
    },
  })
  return h('section', { 'data-id': 'history', 'aria-label': 'History' },
    h('h3', {}, 'History'),
    h('table', {},
      h('thead', {}, h('tr', {},
        revisions.length > 1 && h('th', { colspan: 2, scope: 'col' }, 'Compare'),
        h('th', { scope: 'col' }, 'Revision'), h('th', { scope: 'col' }, 'Change'), h('th', {}))),
      h('tbody', {}, ...revisions.map(r => h('tr', { 'data-id': `${r.revision}`, class: r === shown() ? 'chosen' : undefined },
        revisions.length > 1 && h('td', { class: 'choice' }, choice('from', r)),
        revisions.length > 1 && h('td', { class: 'choice' }, choice('to', r)),
        h('td', {}, h('a', { href: link({ at: r === newest ? 0 : r.revision }), title: 'Show the bucket as it was then' }, r.revision), h('br'), h('span', { class: 'quiet' }, when(r.created))),
        h('td', {}, summary(r), r.headers && h('p', { class: 'quiet headers' }, visible(actions.headerText(r.headers))), !r.kept && h('p', { class: 'quiet', title: 'The bucket no longer has this revision. This page has seen it, and remembers it until kv ui ends.' }, 'remembered by this page')),
        h('td', {}, r !== newest && r.operation === 'PUT' && button('Restore', () => actions.restore(r, newest), {
          disabled: writable() ? undefined : true, 'aria-label': `Restore revision ${r.revision}`, title: 'Write this value as a new revision',
        })))))))
}

/** comparisonPane shows the difference between two revisions. */
function comparisonPane() {
  const { compared, comparison } = state
  return compared && comparison && h('section', { 'aria-label': 'Difference', 'data-id': 'difference' },
    h('div', { class: 'line' }, h('h3', {}, compared.from ? `From revision ${compared.from} to ${compared.to}` : `Revision ${compared.to}`),
      button('Back to the value', () => set({ compared: null, comparison: null }))),
    comparison.reason ? h('p', {}, comparison.reason) : lines(comparison.lines),
    comparison.cut && h('p', { class: 'quiet' }, 'This is the beginning of the difference.'))
}

/** lines shows a comparison. @param {{sign: string, text: string}[]} list */
function lines(list) {
  const names = /** @type {Record<string, string>} */ ({ '+': 'added', '-': 'removed', '@': 'gap' })
  return h('pre', { class: 'difference', tabindex: 0 }, ...list.map(({ sign, text }, i) => {
    let parts = [visible(text)]
    const [previous, next] = [list[i - 1], list[i + 1]]
    // A single line that became another one shows where.
    if (sign === '-' && next?.sign === '+' && previous?.sign !== '-' && list[i + 2]?.sign !== '+') parts = /** @type {string[]} */ (contrast(text, next.text)[0])
    if (sign === '+' && previous?.sign === '-' && next?.sign !== '+' && list[i - 2]?.sign !== '-') parts = /** @type {string[]} */ (contrast(previous.text, text)[1])
    return h('span', { class: names[sign] }, sign === '@' ? '⋯' : sign + ' ', ...sign === '@' ? [] : parts, '\n')
  }))
}
