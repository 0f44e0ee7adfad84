// The whole page: what it is connected to, the buckets, and the keys.

import * as actions from './actions.js'
import { detail, fresh } from './detail.js'
import { h } from './dom.js'
import { button, writable } from './parts.js'
import { bucket, link, load, set, state } from './state.js'
import { ago, count, fullTime, size, visible } from './text.js'

/** @typedef {import('./api.js').Row} Row */

export function page() {
  const { route, server, lost, notice, drafts } = state
  const elsewhere = [...drafts.values()].filter(d => d.text !== d.saved && (d.bucket !== route.bucket || (d.isNew ? route.pane !== 'new' : d.key !== route.key)))
  const pane = route.key || route.pane ? 'detail' : route.bucket ? 'keys' : 'buckets'
  return h('body', { 'data-pane': pane },
    h('header', {},
      h('a', { href: '#', class: 'home' }, 'kv'),
      h('span', { class: 'source', title: server?.source }, h('bdi', {}, server?.source ?? '')),
      route.bucket && h('nav', { class: 'path', 'aria-label': 'Where you are' },
        h('a', { href: '#' }, 'Buckets'), pane === 'detail' && h('a', { href: link({ key: '' }) }, route.bucket)),
      (state.loading || state.writing) && h('span', { class: 'busy', 'data-id': 'busy' }, state.writing ? 'Writing…' : 'Reading…'),
      h('span', { class: 'connection ' + (lost ? 'lost' : 'live'), role: 'status' }, lost ? 'Connection lost. Trying again…' : server ? 'live' : '')),
    server?.locked && h('p', { class: 'banner', 'data-id': 'locked' }, visible(server.locked), ' ',
      button('Check again', () => window.dispatchEvent(new Event('reconnect')))),
    server?.error && h('p', { class: 'banner problem', role: 'alert', 'data-id': 'error' }, 'What you see may be out of date: ', visible(server.error)),
    route.at > 0 && past(),
    ...elsewhere.map(d => h('p', { class: 'banner', 'data-id': 'draft ' + d.key }, 'You have text that is not saved: ',
      h('a', { href: link({ bucket: d.bucket, key: d.isNew ? '' : d.key, at: 0, pane: d.isNew ? 'new' : '' }) }, d.isNew ? 'a new key' : visible(d.key)))),
    h('main', {},
      h('nav', { class: 'buckets', 'aria-label': 'Buckets' }, buckets()),
      route.bucket && h('section', { class: 'keys', 'aria-label': 'Keys', 'data-id': 'keys ' + route.bucket }, keys()),
      h('section', { class: 'detail', tabindex: -1, 'aria-label': 'Details', 'data-id': `detail ${route.bucket} ${route.key} ${route.pane}` }, detail())),
    h('div', { class: 'notice', role: 'status' }, notice && h('p', {}, visible(notice.text), ' ',
      notice.act && button(notice.action ?? '', notice.act),
      notice.undo && notice.undo.before !== null && button('Undo', () => notice.undo && actions.undo(notice.bucket ?? '', notice.undo)),
      button('×', () => set({ notice: null }), { 'aria-label': 'Close', class: 'close' }))))
}

/** past says that the page shows an earlier revision. */
function past() {
  const { route, listing } = state
  return h('p', { class: 'banner past', 'data-id': 'past' }, `This is the bucket as it was at revision ${route.at}`,
    listing?.time && `, ${fullTime(listing.time)}`, '. ',
    listing && !listing.complete && 'It has not kept everything from that time, so keys may be missing. ',
    route.pane !== 'back' && h('a', { href: link({ key: '', pane: 'back' }), class: 'button', 'data-id': 'bring back' }, 'Bring it back…'), ' ',
    h('a', { href: link({ at: 0 }), class: 'button' }, 'Back to now'))
}

function buckets() {
  return [h('ul', {}, ...(state.server?.buckets ?? []).map(b => h('li', { 'data-id': b.name },
    h('a', {
      href: link({ bucket: b.name, key: '', at: 0, search: '' }), 'aria-current': b.name === state.route.bucket ? 'true' : undefined,
      class: fresh({ created: b.updated }), title: [b.description, b.updated && `Last change ${fullTime(b.updated)}`].filter(Boolean).join('\n') || undefined,
    },
      h('span', { class: 'name' }, b.name), h('span', { class: 'quiet' }, size(b.bytes)),
      h('span', { class: 'quiet' }, count(b.keys, 'key')), h('span', { class: 'quiet' }, b.updated ? ago(b.updated) : ''))))),
  h('a', { class: 'button', href: link({ key: '', at: 0, pane: 'bucket' }) }, 'New bucket')]
}

/** @type {number | undefined} */
let typing

function keys() {
  const { route, listing, open } = state
  const b = bucket()
  const root = listing?.levels['']
  const what = b && b.bytes > 16 << 20 ? 'Search keys' : 'Search keys and values'
  return [
    h('div', { class: 'line tools' },
      h('input', {
        type: 'search', placeholder: what, 'aria-label': what, title: 'A part of the key, or a pattern: orders.*.state  (/)', value: route.search, spellcheck: 'false', autocapitalize: 'off',
        oninput: /** @param {Event} event */ event => {
          const search = /** @type {HTMLInputElement} */ (event.target).value.trim()
          clearTimeout(typing)
          typing = setTimeout(() => location.replace(link({ search })), 150)
        },
      }),
      button('New key', actions.create, { disabled: writable() ? undefined : true, title: state.server?.locked })),
    b && b.newest > 1 && slider(b),
    b && b.newest > 1 && time(),
    route.bucket && h('a', { class: 'changes-link', href: link({ key: '', pane: 'changes' }) }, 'Recent changes'),
    root && root.rows.length === 0 && h('p', { class: 'empty' }, route.search ? 'No key matches.' : route.at ? 'It had no keys then.' : 'No key has a value.'),
    root && level('', open.get('') ?? 200),
  ]
}

/** slider chooses an earlier revision of the bucket. @param {import('./api.js').Bucket} b */
function slider(b) {
  const at = state.sliding || state.route.at
  return h('label', { class: 'line time', title: 'Move it to see the bucket as it was' }, 'Time',
    h('input', {
      type: 'range', min: Math.max(1, b.oldest), max: b.newest, value: at || b.newest, 'aria-label': 'Revision of the bucket',
      oninput: /** @param {Event} event */ event => set({ sliding: Number(/** @type {HTMLInputElement} */ (event.target).value) }),
      onchange: /** @param {Event} event */ event => {
        const chosen = Number(/** @type {HTMLInputElement} */ (event.target).value)
        state.sliding = 0
        location.hash = link({ at: chosen < b.newest ? chosen : 0 })
      },
    }),
    h('span', { class: 'quiet' }, at && at < b.newest ? `revision ${at}` : 'now'))
}

/** when asks for a time. */
const time = () => h('form', {
  class: 'line time', onsubmit: /** @param {Event} event */ event => {
    event.preventDefault()
    const field = /** @type {HTMLFormElement} */ (event.target).querySelector('input')
    return field?.value && actions.goTo(field.value)
  },
}, h('input', {
  name: 'moment', 'aria-label': 'Time', placeholder: 'yesterday, 10m, 2026-12-22 14:18', autocomplete: 'off', spellcheck: 'false',
}), h('button', { type: 'submit' }, 'Show'))

/** @param {string} prefix @param {number} limit @returns {HTMLElement | undefined} */
function level(prefix, limit) {
  const { listing, open, route } = state
  const found = listing?.levels[prefix]
  return found && h('ul', { class: 'tree', 'data-id': 'level ' + prefix },
    ...found.rows.map(row => h('li', { 'data-id': row.key }, row.keys ? folder(row, open.has(row.key)) : key(row), row.keys ? level(row.key, open.get(row.key) ?? 0) : null)),
    prefix && !route.at && writable() && h('li', { class: 'quiet' }, button('Delete folder…', () => actions.askToDelete(prefix), { 'aria-label': `Delete all keys that begin with ${prefix}` })),
    found.more && h('li', { class: 'quiet' }, limit < 5000
      ? button('Show more', () => actions.showMore(prefix))
      : `These are the first ${count(found.rows.length, 'row')}. Search for the others.`),
    route.search && found.rows.length > 0 && !found.more && h('li', { class: 'quiet' }, `${count(found.rows.length, 'key')} found`))
}

/** @param {Row} row @param {boolean} isOpen */
const folder = (row, isOpen) => h('button', { type: 'button', class: 'row folder', onclick: () => actions.toggle(row.key), 'aria-expanded': String(isOpen) },
  h('span', { class: 'name' }, visible(row.name)), h('span', { class: 'quiet' }, row.keys === 1000 ? '1,000+ keys' : count(row.keys ?? 0, 'key')))

/** @param {Row} row */
const key = row => h('a', {
  class: `row ${fresh(row) ?? ''}`, href: link({ key: row.key }), 'aria-current': row.key === state.route.key ? 'true' : undefined, title: row.created && `${row.key}\n${ago(row.created)}`,
}, h('span', { class: 'name' }, visible(row.name)), h('span', { class: 'quiet value' }, row.value === undefined ? size(row.size) : visible(row.value)))
