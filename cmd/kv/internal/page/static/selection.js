// Which keys of a preview are selected.
//
// A key becomes selected by its checkbox, or when the user asks for a preview and sees the key for the
// first time. Everything else can only leave keys out: a search, a longer list, Compare again, a reload,
// and the browser's Back. Opening a preview from another pane, or after a rollback was confirmed or
// canceled, begins a new selection. If the previous rollback was unfinished and had the same target, the
// new selection keeps its fields "unchecked" and "isPicking".

/**
 * @typedef {object} Selection
 * @property {string} target the earlier state of the rollback
 * @property {Map<string, number>} chosen the selected keys, each with the newest revision that the user has agreed to roll back
 * @property {Set<string>} unchecked the keys that the user has left out
 * @property {Set<string>} seen the keys that a preview has had
 * @property {number} selectsUpTo the next preview selects new keys, and keeps chosen ones, that were last written up to this revision
 * @property {number} openedAtRevision the newest revision when the user opened the preview
 * @property {boolean} isPicking the user has left out all keys, or all unlisted ones, so no new key is selected
 * @property {boolean} isDone the rollback was confirmed or canceled
 */

const noKey = -1

/** @type {Map<string, Selection>} by bucket */
const selections = new Map()

/** @param {string} bucket @returns {Selection} */
export function selectionOf(bucket) {
  const selection = selections.get(bucket) ?? {
    target: '', chosen: new Map(), unchecked: new Set(), seen: new Set(),
    selectsUpTo: Infinity, openedAtRevision: 0, isPicking: false, isDone: false,
  }
  selections.set(bucket, selection)
  return selection
}

/** hasOpenChoice reports whether a reload would lose which keys the user has left out. */
export const hasOpenChoice = () => [...selections.values()].some(({ unchecked, isDone }) => unchecked.size > 0 && !isDone)

/**
 * askForPreview lets the next preview select its new keys. If the user comes from another preview, that
 * excludes the keys that were written while it was open.
 * @param {import('./state.js').Route} route of the preview
 * @param {boolean} isInPreview
 */
export function askForPreview({ bucket, at, time, until }, isInPreview) {
  const target = JSON.stringify([at, time, until])
  const old = selectionOf(bucket)
  if (old.isDone || !isInPreview) selections.delete(bucket)
  const selection = selectionOf(bucket)
  if (!old.isDone && old.target === target) Object.assign(selection, { unchecked: old.unchecked, isPicking: old.isPicking })
  selection.target = target
  selection.selectsUpTo = Math.max(selection.selectsUpTo, selection.openedAtRevision)
}

/** revisitPreview continues a selection. It cancels a pending askForPreview, so no new key is selected. @param {string} bucket */
export function revisitPreview(bucket) {
  Object.assign(selectionOf(bucket), { isDone: false, selectsUpTo: noKey })
}

/**
 * followPreview decides about the keys of a preview that has just been loaded.
 * @param {string} bucket
 * @param {import('./api.js').Preview} preview
 * @param {boolean} keepsLaterEdits the rollback loses no write since an earlier preview
 */
export function followPreview(bucket, { plan = [], newest }, keepsLaterEdits) {
  const selection = selectionOf(bucket)
  const { chosen, unchecked, seen, selectsUpTo, isPicking } = selection
  for (const { key, revision = 0 } of plan) {
    const covered = chosen.get(key)
    const isNew = !seen.has(key) && !unchecked.has(key) && !isPicking
    seen.add(key)
    if (covered !== undefined && keepsLaterEdits) continue
    const isCovered = covered === undefined ? isNew && revision <= selectsUpTo : revision <= Math.max(covered, selectsUpTo)
    if (isCovered) chosen.set(key, Math.max(newest, revision))
    else chosen.delete(key)
  }
  if (selectsUpTo === Infinity) selection.openedAtRevision = newest
  selection.selectsUpTo = noKey
}

/** choose is the user's choice of a key. @type {(selection: Selection, key: string, isChosen: boolean, revision: number) => void} */
export function choose({ chosen, unchecked }, key, isChosen, revision) {
  if (isChosen) {
    chosen.set(key, revision)
    unchecked.delete(key)
  } else {
    chosen.delete(key)
    unchecked.add(key)
  }
}
