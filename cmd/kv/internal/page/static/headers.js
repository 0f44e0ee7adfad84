// The headers of a revision, and the choice of those that a new value keeps.

import { h } from './dom.js'
import { set, state } from './state.js'
import { headerText, isProtocolHeader, visible } from './text.js'

/** @typedef {import('./api.js').Revision['headers']} Headers */
/** @typedef {import('./state.js').Offered} Offered */

/** headerList shows headers, if there are any. @param {Headers} headers */
export function headerList(headers) {
  const text = headerText(headers)
  return text !== '' && h('p', { class: 'quiet headers' }, visible(text))
}

/** userHeaders omits the headers of the NATS protocol. @param {Headers} headers */
export const userHeaders = headers => Object.fromEntries(
  Object.entries(headers ?? {}).filter(([name]) => !isProtocolHeader(name)))

/**
 * isInherited reports whether a new value keeps a header by default. Its twin in Go is
 * backend.IsInherited.
 * @param {string} name
 */
export const isInherited = name => /^content-(type|language|encoding)$/i.test(name)

/** isCopied reports whether a write copies a header from an earlier revision. @param {string} name */
export const isCopied = name => !isProtocolHeader(name) && !state.server?.headers?.some(given => given.toLowerCase() === name.toLowerCase())

/** typeHeader returns the line of the header with the type of a file, or ''. @param {File} file */
export const typeHeader = ({ type }) => type && `Content-Type: ${type}`

/** offerHeaders returns the headers that a new value can keep. @param {Headers} headers @returns {Offered} */
export const offerHeaders = headers => new Map(Object.entries(headers ?? {})
  .filter(([name]) => isCopied(name))
  .flatMap(([name, values]) => values.map(value => [`${name}: ${value}`, isInherited(name)])))

/** keptHeaders returns the checked headers as lines. @param {Offered} offered */
export const keptHeaders = offered => [...offered.keys()].filter(line => offered.get(line)).join('\n')

/** headerBoxes shows a checkbox for each offered header, and names those that every write gets. @param {Offered} offered */
export function headerBoxes(offered) {
  const given = state.server?.headers
  /** @param {string} line */
  const toggle = line => {
    offered.set(line, !offered.get(line))
    set({})
  }
  return (offered.size > 0 || given !== undefined) && h('div', { class: 'offered', 'data-id': 'offered' },
    [...offered].map(([line, checked]) => h('label', { class: 'merge', 'data-id': line },
      h('input', { type: 'checkbox', checked, onchange: () => toggle(line) }),
      `Keep the header ${visible(line)}`)),
    given && h('p', { class: 'quiet' }, `The flag --header of kv ui sets ${visible(given.join(', '))}.`))
}
