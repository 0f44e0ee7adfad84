// A minimal virtual DOM: h builds elements, and morph patches the page to match them.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {Child | Child[]} Children */

/** The event handlers that morph copies. */
const handlers = /** @type {const} */ ([
  'onclick', 'oninput', 'onchange', 'onsubmit', 'onkeydown', 'onclose', 'onpointerdown', 'onpointermove', 'onpointerup', 'onpointercancel',
])

/** Attributes that the user controls, by resizing a text area or opening details or a dialog. */
const userAttributes = ['style', 'open']

/**
 * h returns a new element. Properties that start with "on" are event handlers, and the others are
 * attributes: true is an empty attribute, and false and undefined omit it. Strings become text
 * nodes, never markup.
 * @param {string} name
 * @param {Record<string, unknown>} [properties]
 * @param {Children[]} children
 * @returns {HTMLElement}
 */
export const h = (name, properties = {}, ...children) => fill(document.createElement(name), properties, children)

/**
 * svg is h for the elements of a drawing.
 * @type {(name: string, properties: Record<string, unknown>, ...children: Children[]) => SVGElement}
 */
export const svg = (name, properties, ...children) => fill(document.createElementNS('http://www.w3.org/2000/svg', name), properties, children)

/**
 * @template {Element} E
 * @param {E} element
 * @param {Record<string, unknown>} properties
 * @param {Children[]} children
 */
function fill(element, properties, children) {
  for (const [key, value] of Object.entries(properties)) {
    if (key.startsWith('on')) Reflect.set(element, key, value)
    else if (value === true) element.setAttribute(key, '')
    else if (value !== false && value !== undefined) element.setAttribute(key, String(value))
  }
  for (const child of children.flat()) {
    if (typeof child === 'number') element.append(String(child))
    else if (child) element.append(child)
  }
  return element
}

/** The text of each text area that is not filled yet. @type {WeakMap<Element, string>} */
const pendingText = new WeakMap()

/**
 * textArea returns a text area that fillTextAreas fills. Filling takes seconds for a long text, and
 * morph discards the new element in every redraw but the first.
 * @param {Record<string, unknown>} properties
 * @param {string} text
 */
export function textArea(properties, text) {
  const element = h('textarea', properties)
  pendingText.set(element, text)
  return element
}

/** fillTextAreas fills the text areas that morph has inserted. */
export function fillTextAreas() {
  for (const element of document.querySelectorAll('textarea')) {
    const text = pendingText.get(element)
    pendingText.delete(element)
    if (text) element.defaultValue = text
  }
}

/**
 * morph patches element to match next. Nodes that are in both keep their focus, scroll position and
 * typed input. Children are matched by their data-id, or else by their tag and order.
 * @param {Element} element
 * @param {Element} next
 */
export function morph(element, next) {
  const previousValue = element.getAttribute('value')
  for (const name of element.getAttributeNames()) {
    if (!next.hasAttribute(name) && !userAttributes.includes(name)) element.removeAttribute(name)
  }
  for (const { name, value } of next.attributes) {
    if (element.getAttribute(name) !== value) element.setAttribute(name, value)
  }
  for (const handler of handlers) Reflect.set(element, handler, Reflect.get(next, handler))

  if (element instanceof HTMLInputElement) syncInput(element, previousValue)
  else if (!(element instanceof HTMLTextAreaElement)) morphChildren(element, next)
}

/**
 * syncInput applies the attributes of an input to its live state. Typed text is replaced only if
 * the page has changed the value attribute and the user is not typing.
 * @param {HTMLInputElement} input
 * @param {string | null} previousValue
 */
function syncInput(input, previousValue) {
  const changed = input.getAttribute('value') !== previousValue
  if (input.type === 'radio' || input.type === 'checkbox') input.checked = input.defaultChecked
  else if (input.type === 'range' || (changed && input !== document.activeElement)) input.value = input.defaultValue
}

/**
 * @param {Element} element
 * @param {Element} next
 */
function morphChildren(element, next) {
  const current = childrenByIdentity(element)
  const wanted = childrenByIdentity(next)
  for (const [id, child] of current) {
    if (!wanted.has(id)) child.remove()
  }
  let cursor = element.firstChild
  for (const [id, child] of wanted) {
    const existing = current.get(id)
    if (!existing) {
      element.insertBefore(child, cursor)
      continue
    }
    if (existing.contains(document.activeElement)) {
      // Moving a node blurs it. Detach the nodes before it instead; later steps reinsert them.
      while (cursor && cursor !== existing) {
        const following = cursor.nextSibling
        cursor.remove()
        cursor = following
      }
    } else if (existing !== cursor) {
      element.insertBefore(existing, cursor)
    }
    if (existing instanceof Element && child instanceof Element) morph(existing, child)
    else if (existing.nodeValue !== child.nodeValue) existing.nodeValue = child.nodeValue
    cursor = existing.nextSibling
  }
}

/**
 * childrenByIdentity returns the children of an element in order, under unique keys.
 * @param {Element} element
 * @returns {Map<string, ChildNode>}
 */
function childrenByIdentity(element) {
  /** @type {Map<string, ChildNode>} */
  const children = new Map()
  /** @type {Map<string, number>} */
  const counts = new Map()
  for (const child of element.childNodes) {
    const kind = `${child.nodeName} ${child instanceof Element ? child.getAttribute('data-id') : ''}`
    const index = counts.get(kind) ?? 0
    counts.set(kind, index + 1)
    children.set(`${index} ${kind}`, child)
  }
  return children
}

/**
 * focus moves the focus to the first visible element that matches a selector.
 * @param {string} selector
 */
export function focus(selector) {
  const element = [...document.querySelectorAll(selector)].find(match => match.checkVisibility())
  if (element instanceof HTMLElement) element.focus()
  if (element instanceof HTMLTextAreaElement && !element.value.includes('\n')) {
    element.setSelectionRange(element.value.length, element.value.length)
  }
}

/**
 * valueOf returns the value of the field that has fired an event.
 * @param {Event} event
 */
export const valueOf = event => /** @type {HTMLInputElement} */ (event.target).value

/**
 * onSubmit returns a submit handler that passes the fields of the form to f.
 * @param {(fields: FormData) => unknown} f
 * @returns {(event: Event) => void}
 */
export const onSubmit = f => event => {
  event.preventDefault()
  f(new FormData(/** @type {HTMLFormElement} */ (event.target)))
}
