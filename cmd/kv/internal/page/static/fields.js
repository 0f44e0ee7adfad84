// The fields of JSON objects, to which the user can narrow a rollback.

import { h } from './dom.js'
import { isMerging, link, state } from './state.js'
import { count, fieldName, visible } from './text.js'

/** @typedef {import('./state.js').Route} Route */

/** fieldsName names some fields after "Revert". @param {string[]} fields */
export function fieldsName(fields) {
  const maxNamed = 3
  if (fields.length > maxNamed) return count(fields.length, 'field')
  return `the ${fields.length === 1 ? 'field' : 'fields'} ${new Intl.ListFormat('en').format(fields.map(fieldName))}`
}

/** changesUndone says which changes a rollback of fields undoes. @param {Route} route */
export function changesUndone({ field, until, by }) {
  const fields = field.length === 1 ? 'this field' : 'these fields'
  if (by) return `Only the changes of ${fields} by writes with this header are undone.`
  if (until) return `Every change of ${fields} in the selected period is undone, even a good one. Later changes stay.`
  return `Every change of ${fields} since then is undone, even a good one.`
}

/**
 * fieldChoice has a checkbox for each field that differs, and for each checked one.
 * @param {import('./api.js').Preview} [preview] is missing if the server has rejected the rollback
 * @returns {HTMLElement | undefined}
 */
export function fieldChoice(preview) {
  const { fields = [], more_fields: more = 0, sample } = preview ?? {}
  const { field: checked, search } = state.route
  const uncounted = checked.filter(name => !fields.some(({ field }) => field === name))
  if (fields.length + uncounted.length === 0) return undefined
  const countsAll = preview && !more && !sample
  const title = [
    preview ? 'Fields that differ' : 'Checked fields',
    sample && ` in a sample of ${count(sample, 'key')}`,
    preview && search && checked.length > 0 && ', regardless of the search',
  ].filter(Boolean).join('')
  return h('div', { class: 'fields', role: 'group', 'aria-label': 'Fields', 'data-id': 'fields' },
    h('div', { class: 'line' },
      h('strong', {}, `${title}:`),
      uncounted.map(name => checkbox(name, countsAll ? count(0, 'key') : '')),
      fields.map(({ field, keys }) => checkbox(field, count(keys, 'key'))),
      more > 0 && h('span', { class: 'quiet' }, `and ${count(more, 'more field')}, for the flag --field in `, h('code', {}, 'kv help revert'))),
    h('p', { class: 'quiet' }, effect()))
}

function effect() {
  if (state.route.field.length > 0) return 'Only the checked fields are reverted. No key is created or deleted.'
  return `With none checked, ${isMerging() ? 'all of them' : 'whole values'} are reverted.`
}

/** @param {string} name @param {string} keys */
function checkbox(name, keys) {
  const { route } = state
  const checked = route.field.includes(name)
  const toggle = () => {
    location.hash = link({ ...route, field: checked ? route.field.filter(other => other !== name) : [...route.field, name] })
  }
  return h('label', { 'data-id': `field ${name}`, title: visible(name) },
    h('input', { type: 'checkbox', checked, 'aria-label': `Revert the field ${visible(name)}`, onchange: toggle }),
    h('bdi', { class: 'name' }, visible(name)),
    h('span', { class: 'quiet' }, keys))
}
