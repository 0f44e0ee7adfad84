// Parts that several panes have.

import * as actions from './actions.js'
import { h } from './dom.js'
import { link, state } from './state.js'
import { ago, fullTime, visible } from './text.js'

/** @typedef {import('./api.js').Revision} Revision */
/** @typedef {import('./api.js').Difference} Difference */

/** button returns a button. @param {string} text @param {() => unknown} onclick @param {Record<string, unknown>} [more] */
export const button = (text, onclick, more = {}) => h('button', { type: 'button', onclick, ...more }, text)

/** when returns how long ago a time was. @param {string} time */
export const when = time => h('time', { datetime: time, title: fullTime(time) }, ago(time))

/**
 * contrast returns two texts with the part emphasized in which they differ.
 * @param {string} from
 * @param {string} to
 * @returns {[(Node | string)[], (Node | string)[]]}
 */
export function contrast(from, to) {
  let start = 0
  while (start < Math.min(from.length, to.length) && from[start] === to[start]) start++
  let end = 0
  while (end < Math.min(from.length, to.length) - start && from.at(-1 - end) === to.at(-1 - end)) end++
  if (start + end < Math.max(from.length, to.length) / 2) return [[visible(from)], [visible(to)]] // they have little in common
  const split = /** @param {string} text */ text => [
    visible(text.slice(0, start)), h('b', {}, visible(text.slice(start, text.length - end))), visible(text.slice(text.length - end)),
  ]
  return [split(from), split(to)]
}

/** differences shows what a revision has changed. @param {Difference[]} list */
export function differences(list) {
  const most = 4
  return h('ul', { class: 'differences' },
    ...list.slice(0, most).map(({ path, from, to }) => {
      const [before, after] = from !== null && to !== null ? contrast(from, to) : [[visible(from ?? '')], [visible(to ?? '')]]
      return h('li', {},
        path && h('span', { class: 'path' }, visible(path)),
        from !== null && h('del', { dir: 'auto' }, ...from === '' ? ['(empty)'] : before),
        from !== null && to !== null && h('span', { class: 'arrow', 'aria-label': 'became' }, '→'),
        to !== null && h('ins', { dir: 'auto' }, ...to === '' ? ['(empty)'] : after))
    }),
    list.length > most && h('li', { class: 'quiet' }, 'and more'))
}

/** verb says what a revision did to its key. @param {Revision} revision */
export function verb({ operation, before, changes }) {
  if (operation === 'DELETE') return 'Deleted'
  if (operation === 'PURGE') return 'Purged'
  if (before === null) return 'Written'
  return before === 0 || changes.length === 1 && !changes[0].path && changes[0].from === null ? 'Created' : 'Changed'
}

/** undoButton takes back the newest change of a key, if the state before is known. @param {Revision} revision */
export function undoButton(revision) {
  const { operation, before, changes } = revision
  const possible = before !== null && (operation === 'PUT' || operation === 'DELETE' && before > 0 && !nothing(changes))
  return possible && !state.route.at && button('Undo', () => actions.undo(state.route.bucket, revision), {
    class: 'undo', disabled: writable() ? undefined : true, title: writable() ? `Write the state before as a new revision of ${revision.key}` : state.server?.locked,
    'aria-label': `Undo the last change of ${revision.key}`,
  })
}

/** @param {Difference[]} changes */
const nothing = changes => changes.length === 1 && changes[0].from === null && changes[0].to === null

/** writable reports whether the page can write. */
export const writable = () => !state.server?.locked && !state.lost

/** keyLink returns a link to a key. @param {string} key @param {string} [text] */
export const keyLink = (key, text = key) => h('a', { href: link({ key, search: state.route.search }), class: 'key' }, visible(text))
