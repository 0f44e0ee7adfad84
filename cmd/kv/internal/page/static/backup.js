// The pane in which the user selects a point of a repository: by its time, or in the saved history
// of a key. rollback.js previews the rollback to it.

import { chartLink } from './chart.js'
import { h, onSubmit } from './dom.js'
import { differences, when } from './parts.js'
import { backupLink, restoreLink, scopeName, wholeBucket } from './scope.js'
import { isFromBackup, load, state } from './state.js'
import { count, exactTime, fullTime, headerText, size, visible } from './text.js'

export function backupPane() {
  const { server, backup: { points, history, problem } } = state
  return h('section', { class: 'backup', 'data-id': 'backup', 'aria-label': 'Backup' },
    h('h2', {}, 'Revert from the backup'),
    h('p', { class: 'quiet' }, visible(server?.backup?.name ?? '')),
    h('p', {}, 'To undo a burst of writes and keep the later ones, select it in ', h('a', { href: chartLink() }, 'the chart'), '.'),
    form(),
    problem && h('p', { class: 'problem', role: 'alert' }, visible(problem)),
    points && pointList(points),
    history && savedHistory(history),
    !points && !history && !problem && h('p', { class: 'empty' }, 'Reading the backup…'))
}

/** pointsLink leads from a rollback back to the selection of its point. */
export function pointsLink() {
  const { only, folder, until } = state.route
  if (until) return h('a', { href: chartLink() }, 'Back to the chart')
  return isFromBackup() && state.server?.backup?.has_points && h('a', { href: backupLink({ only, folder }) }, 'Choose another point')
}

function form() {
  const { only, folder, time } = state.route
  /** @param {FormData} fields */
  const show = fields => {
    const url = backupLink({ folder, only: String(fields.get('only')).trim(), time: String(fields.get('time')).trim() })
    if (url !== location.hash) return location.assign(url)
    state.backup = { id: '' } // the repository may have grown
    return load()
  }
  const plain = { autocomplete: 'off', spellcheck: 'false', autocapitalize: 'off' }
  return h('form', { class: 'editor', onsubmit: onSubmit(show) },
    h('label', {}, 'Points up to this time',
      h('input', { name: 'time', value: time, placeholder: 'now, 10m, 2026-12-22 14:18', ...plain })),
    h('label', {}, 'Key, to see its saved history', h('input', { name: 'only', value: only, ...plain })),
    h('div', { class: 'line' }, h('button', { type: 'submit' }, 'Show points')))
}

/**
 * pageLink lists the points up to another time.
 * @param {string} label
 * @param {string | undefined} time
 */
function pageLink(label, time) {
  const { only, folder } = state.route
  return time && h('a', { href: backupLink({ only, folder, time: exactTime(time) }), class: 'button' }, label)
}

/** @param {import('./api.js').Points} points */
function pointList({ times, count: all, first, last, earlier, later }) {
  if (!first || !last) return h('p', { class: 'empty' }, 'The repository has no points yet.')
  return [
    h('p', {}, `The repository has ${count(all, 'point')}, from ${fullTime(first)} to ${fullTime(last)}. `,
      times.length > 0 ? 'Select the last one before the mistake, to see a preview.' : 'None is that old.'),
    h('ol', { class: 'points', 'data-id': 'points' }, times.map(time => h('li', { class: 'line', 'data-id': time },
      h('a', { href: restoreLink(exactTime(time), state.route), title: exactTime(time) }, fullTime(time)),
      h('span', { class: 'quiet' }, when(time))))),
    h('div', { class: 'line' }, pageLink('Earlier points', earlier), pageLink('Later points', later)),
  ]
}

const selectRevision = 'Select the last good revision, to see a preview. Other keys go back to the last point with that revision, ' +
  'so choose an earlier point if the mistake reached them first.'

/** @param {import('./api.js').SavedHistory} history */
const savedHistory = ({ revisions, earlier, problem }) => [
  problem && h('p', { class: 'problem', role: 'alert' }, visible(problem)),
  h('p', {}, revisions.length > 0 ? selectRevision : 'These points have no revision of this key.'),
  h('ol', { class: 'points', 'data-id': 'saved' }, revisions.map(savedRow)),
  h('div', { class: 'line' }, pageLink('Earlier revisions', earlier)),
]

/**
 * savedRow offers a state of the key. Other keys go back only to the last point with that state, so
 * that they keep their good writes until then.
 * @param {import('./api.js').SavedRevision} r
 */
function savedRow(r) {
  const { folder, search } = state.route
  /**
   * @param {string} name
   * @param {string | undefined} time
   * @param {import('./scope.js').Scope} scope
   */
  const revert = (name, time, scope) => h('a', {
    href: restoreLink(time ? exactTime(time) : '', scope), class: 'button scoped',
    'aria-label': `Revert ${name} to a point with revision ${r.revision}`,
  }, `Revert ${name}…`)
  return h('li', { 'data-id': `${r.saved} ${r.revision}` },
    h('div', { class: 'line' },
      h('strong', {}, `Revision ${r.revision}`),
      h('time', { class: 'quiet', title: exactTime(r.saved) }, `saved ${fullTime(r.saved)}`)),
    r.changes.length > 0 ? differences(r.changes) : h('p', { class: 'quiet' }, savedText(r)),
    r.headers && h('p', { class: 'quiet headers' }, visible(headerText(r.headers))),
    r.omitted !== undefined && h('p', { class: 'quiet' },
      `Not listed: ${count(r.omitted, 'later write')} with the same value, or overwritten before the next point.`),
    h('div', { class: 'line' },
      revert('this key', r.saved, { ...wholeBucket, only: r.key }),
      revert(scopeName({ folder, search }), r.until, { folder, search })))
}

/**
 * savedText stands for a value that the list does not show.
 * @param {import('./api.js').SavedRevision} r
 */
function savedText({ operation, expired, size: bytes }) {
  if (operation !== 'PUT') return 'The key had no value.'
  return expired ? 'The value has expired.' : `The value has ${size(bytes)}.`
}
