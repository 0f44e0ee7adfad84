// What the page shows, and where it gets that from.

import * as api from './api.js'

/**
 * A Route is the part of the address behind "#": what a person has chosen.
 * @typedef {{bucket: string, key: string, at: number, search: string, pane: string}} Route
 */
/**
 * A Draft is a text that is not saved yet.
 * @typedef {{bucket: string, key: string, isNew: boolean, text: string, saved: string, last: number, json: boolean,
 *   compact: boolean, windows: boolean, headers: string, problem: string, theirs?: api.Revision, theirText?: string}} Draft
 */
/** A Notice says what has happened, and can take it back, or asks. @typedef {{text: string, undo?: api.Revision, bucket?: string,
 *   action?: string, act?: () => unknown}} Notice */

export const state = {
  /** @type {api.State | null} */ server: null,
  lost: false, // the connection
  route: /** @type {Route} */ ({ bucket: '', key: '', at: 0, search: '', pane: '' }),
  /** Open folders with the number of rows that they show. @type {Map<string, number>} */ open: new Map([['', 200]]),
  unfolded: false, // folders that are the only one of their level were opened
  /** @type {api.Listing | null} */ listing: null,
  /** Newest first, of the key or of the bucket. @type {api.Revision[] | null} */ revisions: null,
  newer: false, // there are newer changes than those of the list
  /** @type {api.Value | null} */ value: null,
  view: '', // that a person has chosen
  full: false, // show all of a long value
  /** The revisions to compare; 0 stands for no value. @type {{from: number, to: number} | null} */ compared: null,
  /** @type {api.Comparison | null} */ comparison: null,
  /** What changes if the bucket becomes as it was. @type {api.Preview | null} */ preview: null,
  /** @type {Map<string, Draft>} */ drafts: new Map(),
  /** @type {Notice | null} */ notice: null,
  problem: '', // why something cannot be shown
  loading: false,
  writing: false,
  sliding: 0, // the revision at which a person moves the slider
}

/** changed is called after each change of the state. */
export const listener = { changed: () => {} }

/** @param {Partial<typeof state>} changes */
export function set(changes) {
  Object.assign(state, changes)
  listener.changed()
}

/** bucket returns the chosen bucket. */
export const bucket = () => state.server?.buckets.find(b => b.name === state.route.bucket)

/** shown returns the revision of the chosen key that the page shows, or undefined if it had none at that time. */
export const shown = () => state.revisions?.find(r => !state.route.at || r.revision <= state.route.at)

/** @returns {Route} */
export function readRoute() {
  const p = new URLSearchParams(location.hash.slice(1))
  const text = /** @param {string} name */ name => p.get(name) ?? ''
  return { bucket: text('bucket'), key: text('key'), at: Number(p.get('at')) || 0, search: text('search'), pane: text('pane') }
}

/** link returns the address of a route that differs from the present one. @param {Partial<Route>} changes */
export function link(changes) {
  const p = new URLSearchParams()
  for (const [name, value] of Object.entries({ ...state.route, pane: '', ...changes })) if (value) p.set(name, String(value))
  return '#' + p
}

let generation = 0
let loadedValue = ''
let loadedComparison = ''

/** held reports whether a person uses the list of changes, which must not move then. */
const held = () => document.querySelector(matchMedia('(hover: hover)').matches ? '.changes:hover, .changes:focus-within' : '.changes:focus-within') !== null

/**
 * load reads everything that the page shows. What a later call reads replaces what an earlier one does. With hold
 * it leaves the list of changes as it is while a person uses it.
 */
export async function load(hold = false) {
  const mine = ++generation
  const { bucket: name, key, at, search, pane } = state.route
  if (!name) return set({ listing: null, revisions: null, value: null, problem: '', loading: false })
  state.loading = true
  try {
    const open = search ? [] : [...state.open]
    const [listing, revisions, preview] = await Promise.all([
      api.listKeys({
        bucket: name, at: at || undefined, search: search || undefined,
        open: open.map(([prefix]) => prefix), limit: search ? [String(state.open.get('') ?? 200)] : open.map(([, limit]) => String(limit)),
      }),
      key ? api.readHistory(name, key) : api.readChanges(name, at || undefined),
      pane === 'back' && at ? api.previewBack(name, at) : null,
    ])
    if (mine !== generation) return
    const newer = hold && !key && state.revisions !== null && held() && revisions[0]?.revision !== state.revisions[0]?.revision
    Object.assign(state, { listing, newer, preview, revisions: newer ? state.revisions : revisions, problem: '' })
    const onlyFolder = state.unfolded ? undefined : Object.values(listing.levels).at(-1)
    if (onlyFolder?.rows.length === 1 && onlyFolder.rows[0].keys) {
      state.open.set(onlyFolder.rows[0].key, 200)
      return load(hold)
    }
    state.unfolded = true
    await loadValue(mine)
    if (mine === generation) set({ loading: false })
  } catch (error) {
    if (mine === generation) set({ problem: String(/** @type {Error} */ (error).message), loading: false })
  }
}

/** loadValue reads the value and the comparison, unless the page has them. @param {number} mine */
async function loadValue(mine) {
  const { bucket: name, key } = state.route
  const revision = key ? shown() : undefined
  const wanted = revision?.operation === 'PUT' ? { bucket: name, key, revision: revision.revision, view: state.view, full: state.full ? '' : undefined } : null
  if (!wanted) state.value = null
  else if (loadedValue !== JSON.stringify(wanted) || !state.value) {
    const value = await api.readValue(wanted)
    if (mine !== generation) return
    state.value = value
    loadedValue = JSON.stringify(wanted)
  }
  if (!key || !state.compared) state.comparison = null
  else {
    const known = /** @param {number} r */ r => (state.revisions?.find(({ revision, operation }) => revision === r && operation === 'PUT') ? r : 0)
    const [from, to] = [known(state.compared.from), known(state.compared.to)]
    const id = JSON.stringify([name, key, from, to])
    if (loadedComparison !== id || !state.comparison) {
      const comparison = await api.compare(name, key, from, to)
      if (mine !== generation) return
      state.comparison = comparison
      loadedComparison = id
    }
  }
}
