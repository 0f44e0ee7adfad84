// Which keys of a preview are selected.
//
// A key becomes selected by its checkbox, or when the user asks for a preview and sees the key for the
// first time. Everything else can only leave keys out: a search, a longer list, Compare again, and
// the browser's Back. A key that was left out stays so until the rollback is confirmed or canceled,
// and the user opens a new one.

/**
 * @typedef {object} Selection
 * @property {Map<string, number>} chosen the selected keys, each with the last revision that the choice covers
 * @property {Set<string>} leftOut the other keys that a preview has had
 * @property {number} admits the next preview selects the new keys that were last written up to this revision
 * @property {number} began the newest revision when the user opened the preview
 * @property {boolean} isPicking the user has left out all keys, or all unlisted ones, so no new key is selected
 * @property {boolean} isDone the rollback was confirmed or canceled
 */

const noKey = -1

/** @type {Map<string, Selection>} by bucket */
const selections = new Map()

/** @param {string} bucket @returns {Selection} */
export function selectionOf(bucket) {
  const selection = selections.get(bucket) ??
    { chosen: new Map(), leftOut: new Set(), admits: Infinity, began: 0, isPicking: false, isDone: false }
  selections.set(bucket, selection)
  return selection
}

/** hasOpenChoice reports whether a reload would lose which keys are left out. */
export const hasOpenChoice = () => [...selections.values()].some(({ leftOut, isDone }) => leftOut.size > 0 && !isDone)

/**
 * askForPreview lets the next preview select its new keys. If the user comes from another preview, that
 * excludes the keys that were written while it was open.
 * @param {string} bucket
 * @param {boolean} isInPreview
 */
export function askForPreview(bucket, isInPreview) {
  if (selectionOf(bucket).isDone) selections.delete(bucket)
  const selection = selectionOf(bucket)
  selection.admits = Math.max(selection.admits, isInPreview ? selection.began : Infinity)
}

/** revisitPreview continues a selection, and withdraws a request whose preview has not appeared. @param {string} bucket */
export function revisitPreview(bucket) {
  const selection = selectionOf(bucket)
  selection.isDone = false
  if (selection.began > 0) selection.admits = noKey
}

/**
 * followPreview decides about the keys of a preview that has just been loaded.
 * @param {string} bucket
 * @param {import('./api.js').Preview} preview
 * @param {boolean} keepsLaterEdits the rollback loses no write since an earlier preview
 */
export function followPreview(bucket, { plan = [], newest }, keepsLaterEdits) {
  const selection = selectionOf(bucket)
  const { chosen, leftOut, admits, isPicking } = selection
  for (const { key, revision = 0 } of plan) {
    const covered = chosen.get(key)
    const stays = covered !== undefined && (keepsLaterEdits || revision <= Math.max(covered, admits))
    const isAdmitted = covered === undefined && !leftOut.has(key) && !isPicking && revision <= admits
    choose(selection, key, stays || isAdmitted, Math.max(newest, revision))
  }
  if (admits === Infinity) selection.began = newest
  selection.admits = noKey
}

/** @type {(selection: Selection, key: string, isChosen: boolean, revision: number) => void} */
export function choose({ chosen, leftOut }, key, isChosen, revision) {
  if (isChosen) {
    chosen.set(key, revision)
    leftOut.delete(key)
  } else {
    chosen.delete(key)
    leftOut.add(key)
  }
}
