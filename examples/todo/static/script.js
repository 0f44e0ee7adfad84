// Sends the forms without leaving the page, and shows each new state of the list.

const list = /** @type {HTMLElement} */ (document.getElementById('list'))
const problem = /** @type {HTMLElement} */ (document.getElementById('problem'))

/**
 * unsent reports whether a field differs from its default value, which is the text on the server.
 * @param {HTMLInputElement | HTMLTextAreaElement} field
 */
const unsent = field => field.value !== field.defaultValue

/**
 * itemText returns the target of an event if that is the text of an item.
 * @param {Event} event
 */
const itemText = event => event.target instanceof HTMLTextAreaElement ? event.target : undefined

document.addEventListener('submit', async event => {
  event.preventDefault()
  const form = /** @type {HTMLFormElement} */ (event.target)
  const body = new URLSearchParams()
  for (const [name, value] of new FormData(form, event.submitter)) body.append(name, String(value))
  const field = /** @type {HTMLInputElement | HTMLTextAreaElement | null} */ (form.elements.namedItem('text'))
  const { value, defaultValue } = field ?? { value: '', defaultValue: '' }
  if (field?.className === 'text') {
    if (!unsent(field)) return
    body.set('was', defaultValue)
    field.defaultValue = value // from now on, the server may replace it
  } else {
    form.reset()
  }
  const failure = await post(form.action, body)
  problem.textContent = failure?.text ?? ''
  if (!failure || !field) return
  if (failure.status === 412) {
    field.value = field.defaultValue = failure.text
    problem.textContent = `Another window changed this item, so your text was not saved: “${value}”`
  } else {
    field.value = value
    field.defaultValue = defaultValue
  }
})

/**
 * post sends a form, and returns its failure, if any. The server responds to a change with a
 * redirect, which browsers without scripts follow.
 * @param {string} url
 * @param {URLSearchParams} body
 * @returns {Promise<{status?: number, text: string} | undefined>}
 */
async function post(url, body) {
  try {
    const response = await fetch(url, { method: 'POST', body, redirect: 'manual' })
    if (response.type === 'opaqueredirect') return undefined
    return { status: response.status, text: (await response.text()).trim() }
  } catch {
    return { text: 'The server does not answer. Try again.' }
  }
}

// Enter saves a text, and so does leaving it. Escape restores it.
list.addEventListener('focusout', event => {
  if (!list.hidden) itemText(event)?.form?.requestSubmit()
})
list.addEventListener('beforeinput', event => { // phones send no keydown for Enter
  const field = itemText(event)
  if (!field || event.inputType !== 'insertLineBreak') return
  event.preventDefault()
  field.form?.requestSubmit()
})
list.addEventListener('keydown', event => {
  const field = itemText(event)
  if (!field || event.isComposing || event.key !== 'Escape') return
  field.value = field.defaultValue
  problem.textContent = ''
})

/** @type {EventSource | undefined} */
let stream
/** @type {number | undefined} */
let retry
const retryDelay = 3000
const disconnected = 'The server does not answer. The list will return when it does.'

// Hidden pages do not listen, because browsers allow only a few streams. The first event of a
// stream is the current list, so nothing is missed.
function listen() {
  stream?.close()
  clearTimeout(retry)
  if (document.hidden) return
  stream = new EventSource('/changes')
  stream.onmessage = event => {
    list.hidden = false
    if (problem.textContent === disconnected) problem.textContent = ''
    show(JSON.parse(event.data))
  }
  // The browser reconnects by itself, except after a status other than 200, such as the 502 of a
  // proxy during a restart. The stale list is hidden instead of removed, to keep unsent text.
  stream.onerror = () => {
    if (stream?.readyState !== EventSource.CLOSED) return
    list.hidden = true
    problem.textContent = disconnected
    retry = setTimeout(listen, retryDelay)
  }
}
document.addEventListener('visibilitychange', listen)
listen()

/**
 * show replaces the list. If the element with the focus disappears, its neighbour gets the focus.
 * @param {string} html
 */
function show(html) {
  const focused = document.activeElement ?? document.body
  const items = [...list.querySelectorAll('li')]
  const at = items.findIndex(item => item.contains(focused))
  const next = /** @type {HTMLElement} */ (list.cloneNode())
  next.innerHTML = html
  morph(list, next)
  if (focused.checkVisibility()) return
  const candidates = at < 0 ? [] : [...items.slice(at), ...items.slice(0, at).reverse()]
  const target = candidates.find(item => item.checkVisibility())?.querySelector('.' + focused.className)
  if (target instanceof HTMLElement) target.focus()
  else list.focus()
}

/**
 * morph patches element to match next. Unchanged elements keep their focus and unsent text.
 * @param {Element} element
 * @param {Element} next
 */
function morph(element, next) {
  if (element.isEqualNode(next)) return
  if (element instanceof HTMLTextAreaElement) {
    if (!unsent(element)) element.value = element.defaultValue = next.textContent
    return
  }
  for (const name of element.getAttributeNames()) {
    if (!next.hasAttribute(name)) element.removeAttribute(name)
  }
  for (const { name, value } of next.attributes) element.setAttribute(name, value)
  const children = [...next.children]
  if (children.length === 0) {
    element.textContent = next.textContent
    return
  }
  const ids = new Set(children.map(child => child.id))
  for (const child of [...element.children]) {
    if (!ids.has(child.id)) child.remove()
  }
  children.forEach((child, i) => {
    if (i < element.children.length) morph(element.children[i], child)
    else element.append(child)
  })
}
