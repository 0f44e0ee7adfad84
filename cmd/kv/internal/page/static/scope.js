// The scope of a rollback: a folder, the keys that a search finds, or the whole bucket. One from
// the backup can also cover only one key.

import { h } from './dom.js'
import { bucket, hasFields, isFromBackup, link, state } from './state.js'
import { count, visible } from './text.js'

/**
 * A Scope without a folder, a search and a key is the whole bucket.
 * @typedef {{folder: string, search: string, only?: string}} Scope
 */

/** @type {Scope} */
export const wholeBucket = { folder: '', search: '' }

/** @param {Scope} scope */
export const isWholeBucket = ({ folder, search, only }) => !folder && !search && !only

/** scopeName names a scope after "Revert". @param {Scope} scope */
export function scopeName({ folder, search, only }) {
  if (only) return visible(`the key “${only}”`)
  if (folder && search) return visible(`the matches of “${search}” in “${folder}”`)
  if (search) return visible(`the matches of “${search}”`)
  return folder ? visible(`the folder “${folder}”`) : 'the whole bucket'
}

/** keysIn names a number of keys of a scope. @param {number} n @param {Scope} scope */
export function keysIn(n, scope) {
  if (scope.only) return count(n, 'key')
  return `${count(n, 'key')} ${scope.search ? visible(`matching “${scope.search}”`) : `in ${scopeName(scope)}`}`
}

/** scopeLink returns the URL of the preview of a rollback. @param {Scope} scope */
export function scopeLink(scope) {
  if (state.route.until || state.route.by || hasFields()) return link({ ...state.route, ...scope })
  return isFromBackup() ? restoreLink(state.route.time, scope) : link({ key: '', pane: 'back', ...scope })
}

/**
 * restoreLink is scopeLink for the backup.
 * @param {string} time of its point
 * @param {Scope} scope
 */
export const restoreLink = (time, { folder, search, only = '' }) => link({ key: '', at: 0, pane: 'restore', time, folder, search, only })

/**
 * backupLink returns the URL at which a rollback from the backup begins: the points of a repository,
 * or else the preview.
 * @param {{only?: string, folder?: string, time?: string}} wanted
 */
export function backupLink({ only = '', folder = '', time = '' }) {
  if (state.server?.backup?.has_points) return link({ key: '', at: 0, pane: 'backup', only, folder, time })
  return restoreLink('', only ? { ...wholeBucket, only } : { folder, search: state.route.search })
}

/**
 * canRevert reports whether the page shows an earlier revision of a bucket that can be reverted.
 */
export function canRevert() {
  const b = bucket()
  return b !== undefined && !b.replica && !state.server?.frozen && state.route.at > 0 && state.route.at < b.newest
}

/**
 * scopesInView returns the search, or else the folders that the user has expanded last.
 * @returns {Scope[]}
 */
function scopesInView() {
  const maxFolders = 3 // the others have a link in the tree
  const { route: { search }, open } = state
  if (search) return [{ folder: '', search }]
  /** @type {(folder: string) => boolean} */
  const isInView = folder => folder === '' || (open.has(folder) && isInView(folder.replace(/[^.]*\.$/, '')))
  const folders = [...open.keys()].filter(folder => folder !== '' && isInView(folder))
  return folders.slice(-maxFolders).reverse().map(folder => ({ folder, search: '' }))
}

/** revertLinks offers a rollback of the keys in view, and after that one of the whole bucket. */
export const revertLinks = () => [...scopesInView(), wholeBucket].map((scope, i) => h('a', {
  href: scopeLink(scope),
  class: i === 0 && !isWholeBucket(scope) ? 'button scoped primary' : 'button scoped',
  'data-id': `revert ${scopeName(scope)}`,
}, `Revert ${scopeName(scope)}…`))

/**
 * subfolders returns the folders directly in a folder that contain some of the keys, but not all.
 * @param {string} folder
 * @param {{key: string}[]} keys which are all in the folder
 * @returns {[string, number][]} each with its number of keys, the largest first
 */
export function subfolders(folder, keys) {
  /** @type {Map<string, number>} */
  const counts = new Map()
  for (const { key } of keys) {
    const subfolder = key.slice(0, key.indexOf('.', folder.length) + 1)
    if (subfolder) counts.set(subfolder, (counts.get(subfolder) ?? 0) + 1)
  }
  return [...counts].filter(([, n]) => n < keys.length).sort((a, b) => b[1] - a[1])
}
