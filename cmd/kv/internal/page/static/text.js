// Formatting of sizes, times and values.

/** @param {number} bytes */
export function size(bytes) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB']
  let unit = 0
  while (bytes >= 1000 && unit < units.length - 1) {
    bytes /= 1000
    unit++
  }
  return `${bytes < 10 && unit > 0 ? bytes.toFixed(1) : Math.round(bytes)} ${units[unit]}`
}

/** @param {number} n @param {string} noun */
export const count = (n, noun) => `${n.toLocaleString('en')} ${noun}${n === 1 ? '' : 's'}`

/**
 * names lists the first keys, and counts the others.
 * @param {string[]} keys
 * @param {number} limit
 */
export function names(keys, limit) {
  const first = visible(keys.slice(0, limit).join(', '))
  return keys.length > limit ? `${first} and ${count(keys.length - limit, 'other')}` : first
}

/** @param {string} time */
export const fullTime = time => new Date(time).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium' })

/**
 * exactTime returns the time of a revision in the form that selects it in the page and with --at:
 * RFC 3339 in the time zone of the browser. The nanoseconds tell apart the revisions of one second,
 * and the offset those of the hour that repeats when daylight saving time ends.
 * @param {string} time in RFC 3339
 */
export function exactTime(time) {
  const fraction = /\.(\d+)/ // a Date keeps only milliseconds
  const nanoseconds = (time.match(fraction)?.[1] ?? '').padEnd(9, '0')
  const second = new Date(time.replace(fraction, ''))
  const minutesEast = -second.getTimezoneOffset()
  const local = new Date(second.getTime() + minutesEast * 60_000).toISOString().replace(/\..*/, '')
  const twoDigits = /** @param {number} n */ n => String(Math.floor(n)).padStart(2, '0')
  const offset = `${twoDigits(Math.abs(minutesEast) / 60)}:${twoDigits(Math.abs(minutesEast) % 60)}`
  return `${local}.${nanoseconds}${minutesEast < 0 ? '-' : '+'}${offset}`
}

/**
 * earlierState names the state that a rollback restores.
 * @param {number} revision
 * @param {{backup?: {saved?: string}}} preview
 */
export function earlierState(revision, { backup }) {
  if (!backup) return revision ? `revision ${revision}` : 'the state before the first write'
  return backup.saved ? `the backup of ${fullTime(backup.saved)}` : 'the backup'
}

/** ago returns how long ago a time was. @param {string} time */
export function ago(time) {
  const seconds = (Date.now() - Date.parse(time)) / 1000
  if (seconds < 10) return 'just now'
  if (seconds < 60) return `${Math.floor(seconds)} s ago`
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ago`
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h ago`
  if (seconds < 30 * 86400) return `${Math.floor(seconds / 86400)} d ago`
  return new Date(time).toLocaleDateString(undefined, { dateStyle: 'medium' })
}

/** remaining returns how long it is until a time. @param {string} time */
export function remaining(time) {
  const seconds = Math.max(0, (Date.parse(time) - Date.now()) / 1000)
  if (seconds < 60) return `${Math.ceil(seconds)} s`
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`
  if (seconds < 86400) return `${Math.round(seconds / 3600)} h`
  return `${Math.round(seconds / 86400)} d`
}

/**
 * visible replaces control, invisible and bidirectional characters with symbols.
 * @param {string} text
 */
export const visible = text => text.replace(
  // eslint-disable-next-line no-control-regex -- finding them is the purpose
  /[\0-\x08\x0b-\x1f\x7f-\x9f\xad\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff]/g,
  character => {
    const code = character.charCodeAt(0)
    if (character === '\r') return '␍'
    if (code < 32) return String.fromCharCode(0x2400 + code)
    return `⟨U+${code.toString(16).toUpperCase().padStart(4, '0')}⟩`
  })

/** shortened omits the middle of each long word of a sentence, such as a key. @param {string} text */
export const shortened = text => visible(text.replace(/(\S{60})\S{20,}(\S{40})/gu, '$1…$2'))

/** fieldName quotes the name of a field for a sentence, and shortens a long one. @param {string} name */
export function fieldName(name) {
  const maxLength = 60
  const characters = [...name]
  return `“${visible(characters.slice(0, maxLength).join(''))}${characters.length > maxLength ? '…' : ''}”`
}

/** headerText returns headers as lines. @param {Record<string, string[]> | undefined} headers */
export const headerText = headers => Object.entries(headers ?? {})
  .flatMap(([name, values]) => values.map(value => `${name}: ${value}`))
  .join('\n')

/**
 * isProtocolHeader reports whether a header belongs to the NATS protocol. Its twin in Go is
 * onserver.IsReserved.
 * @param {string} name
 */
export const isProtocolHeader = name => /^(Nats-|Revkv-|KV-Operation$)/.test(name)

/**
 * direction returns the writing direction of a text from its first letter. It replaces dir=auto,
 * with which Chromium takes quadratic time to fill a text area.
 * @param {string} text
 */
export function direction(text) {
  const examined = 1000
  const letter = text.slice(0, examined).match(/\p{L}/u)?.[0] ?? ''
  return /[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc]/.test(letter) ? 'rtl' : 'ltr' // Hebrew, Arabic and their neighbours
}
