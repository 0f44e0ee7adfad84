// The notes in the preview of a rollback: which keys it leaves alone, and what it cannot restore.

import { selection, timeText } from './chart.js'
import { h } from './dom.js'
import { backupOffer, copyNote } from './parts.js'
import { bucket, maxRows, state } from './state.js'
import { count, names, visible } from './text.js'

/** @typedef {import('./api.js').Preview} Preview */

/**
 * rollbackNotes returns the notes of a preview. On a phone they are folded, so that the first screen
 * shows the changes.
 * @param {Preview} preview
 * @param {HTMLElement | false} folders links to narrower rollbacks
 */
export function rollbackNotes(preview, folders) {
  const notes = [
    preview.may_evict && h('p', { class: 'conflict', 'data-id': 'evict' }, 'The bucket is too full for these writes, so they can evict its oldest keys.'),
    backupNotes(preview.backup ?? {}),
    preview.spared && sparedKeys(preview.spared, preview.mixed),
    folders,
    ...unknownKeys(preview),
    copyNote('This copies', preview.copied ?? []),
  ].filter(Boolean)
  if (notes.length === 0) return false
  const body = h('div', { class: 'remarks', 'data-id': 'all notes' }, notes)
  const isNarrow = matchMedia('(max-width: 42rem)').matches // as in style.css
  if (!isNarrow || preview.count === 0) return body
  return h('details', { 'data-id': 'folded notes' }, h('summary', {}, summary(preview)), body)
}

/** summary says what the folded notes contain. @param {Preview} preview */
function summary({ spared = {}, backup = {}, unknown, gone, mixed = [], may_evict: mayEvict }) {
  const later = (spared.later?.length ?? 0) + (spared.unsure?.length ?? 0)
  const others = (spared.unmarked?.length ?? 0) + (backup.renewed?.length ?? 0)
  const parts = [
    mayEvict && 'Keys can be evicted.',
    unknown.length > 0 && `${count(unknown.length, 'key')} cannot be reverted.`,
    later > 0 && `Left alone: ${count(later, 'key')} written after these writes.`,
    mixed.length > 0 && `Check afterwards: ${count(mixed.length, 'key')}.`,
    others > 0 && `Not restored: ${count(others, 'deleted or expired key')}.`,
    gone && 'Deleted keys can be missing.',
    backup.notes && 'The backup has warnings.',
  ]
  return parts.filter(Boolean).join(' ') || 'Notes'
}

/** keyNames lists keys. A long list scrolls. @param {string[]} keys */
function keyNames(keys) {
  const maxInline = 20
  const isLong = keys.length > maxInline
  return h('span', { class: isLong ? 'key names' : 'key', tabindex: isLong && 0 }, names(keys, maxRows))
}

/** @param {NonNullable<Preview['backup']>} backup */
function backupNotes({ renewed = [], notes = [] }) {
  return notes.length + renewed.length > 0 && h('div', { class: 'conflict', 'data-id': 'notes' },
    notes.map(line => h('p', {}, visible(line))),
    renewed.length > 0 && h('p', {}, 'Left alone, because the value in the backup has expired: ', keyNames(renewed)))
}

/**
 * sparedKeys names the keys that can still hold the data of the reverted writes, and counts the
 * other keys with later writes.
 * @param {NonNullable<Preview['spared']>} spared
 * @param {string[]} mixed
 */
function sparedKeys({ later = [], unmarked = [], unsure = [], outside = 0 }, mixed = []) {
  const { by, until } = state.route
  const [, end] = selection()
  let after = end ? timeText(end.time) : until
  if (by) after = visible(`“${by}”`)
  /** @type {(keys: string[], verdict: string, reason: string) => HTMLElement | false} */
  const line = (keys, verdict, reason) => keys.length > 0 &&
    h('p', {}, h('strong', {}, `${verdict}: ${count(keys.length, 'key')} ${reason}: `), keyNames(keys))
  return h('div', { class: 'headline', 'data-id': 'spared' },
    later.length + unsure.length === 0 && h('p', {}, visible(`None of the keys of these writes was written again after ${after}.`)),
    line(later, 'Left alone', `written after ${after}`),
    line(unsure, 'Left alone', by ? 'whose trimmed writes may have had the header' : `written after ${after}, and perhaps in the period too`),
    line(unmarked, 'Left alone', 'deleted at an unknown time'),
    line(mixed, 'Check afterwards', 'whose restored value was written on top of an earlier write with the header'),
    outside > 0 && h('p', { class: 'quiet' }, `Not affected: ${count(outside, 'key')} written only later.`))
}

/** unknownKeys names the keys whose history is too short. @param {Preview} preview */
function unknownKeys({ unknown, gone, unsearched = 0, backup }) {
  const { at, by, folder } = state.route
  const history = count(bucket()?.history ?? 1, 'revision')
  const [their, stay] = unknown.length === 1 ? ['its', 'It stays as it is.'] : ['their', 'They stay as they are.']
  const when = by ? 'before these writes' : `at revision ${at}`
  const reason = backup
    ? `The backup does not prove ${their} state ${when}. `
    : `The bucket keeps ${history} of each key, and does not know ${their} state ${when}. `
  const only = state.server?.backup?.has_points && unknown.length === 1 ? unknown[0] : '' // its saved history shows the last good point
  const fromBackup = backupOffer({ only, folder })
  return [
    unknown.length > 0 && h('div', { class: 'conflict', 'data-id': 'unknown' },
      h('p', {}, h('strong', {}, `${count(unknown.length, 'key')} cannot be reverted: `), keyNames(unknown)),
      h('p', {}, reason, `${stay} `, fromBackup)),
    gone && h('p', { class: 'quiet', 'data-id': 'gone' },
      'The bucket cannot rule out that it had more keys then, whose history was removed. ', unknown.length === 0 && fromBackup),
    unsearched > 0 && h('p', { class: 'quiet', 'data-id': 'unsearched' },
      `The earlier value of ${count(unsearched, 'other key')} is unknown, and could not be searched.`),
  ]
}
