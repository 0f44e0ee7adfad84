// The writes with the header of a rollback that its period has just missed.

import { h } from './dom.js'
import { isFromBackup, link, state } from './state.js'
import { count, exactTime, fullTime } from './text.js'

/** @typedef {import('./api.js').Preview} Preview */

/** overhangText says which beginning and end include the missed writes, or is ''. @param {Preview} preview */
export function overhangText({ earlier, later }) {
  const second = 1000 // fullTime rounds down, which would put the end before the last write
  /** @type {(writes: number, place: string, advice: string) => string} */
  const warning = (writes, place, advice) =>
    `The period leaves out ${count(writes, 'write')} with the header just ${place} it. To revert ${writes === 1 ? 'that' : 'those'} too, ${advice}.`
  return [
    earlier && warning(earlier.writes, 'before', `begin before ${fullTime(earlier.time)}, or at revision ${earlier.revision}`),
    later && warning(later.writes, 'after', `end after ${fullTime(shifted(later.time, second))}, or at revision ${later.revision}`),
  ].filter(Boolean).join(' ')
}

/** @param {string} time @param {number} milliseconds */
const shifted = (time, milliseconds) => new Date(Date.parse(time) + milliseconds).toISOString()

/**
 * overhangWarning is not among the notes, which a phone folds.
 * @param {Preview} preview
 */
export function overhangWarning(preview) {
  const text = overhangText(preview)
  return text && h('div', { class: 'conflict', 'data-id': 'overhang' },
    h('p', {}, text, ' ', h('a', { href: widerLink(preview) }, 'Widen the period')))
}

/**
 * widerLink returns the URL of the preview that includes the missed writes. It also moves the
 * selection of the chart.
 * @param {Preview} preview
 */
function widerLink({ earlier, later }) {
  const route = { ...state.route }
  /** @type {(time: string, moment: string | number) => string} */
  const chartEnd = (time, moment) => `${Date.parse(time) * 1000} ${moment}`
  if (earlier) {
    if (isFromBackup()) route.time = exactTime(earlier.time) // selects the last point until then
    else route.at = earlier.revision
    route.begin &&= chartEnd(shifted(earlier.time, -1), isFromBackup() ? route.time : route.at)
  }
  if (later) {
    route.until = isFromBackup() ? exactTime(later.time) : String(later.revision)
    route.end &&= chartEnd(shifted(later.time, 1), route.until)
  }
  return link(route)
}
