import { asBuffer, copyInto, maxHeapBytes } from './bytes.ts'
import { MqttError, Reason, orRefusal } from './reason.ts'

/**
 * Decodes a name (topic, client id, user name) in `bytes[start, end)`: well-formed UTF-8 without U+0000 (MQTT 5.0,
 * 1.5.4). Control characters are refused as well, which the standard allows: they could forge log lines. A leading
 * U+FEFF is kept [MQTT-1.5.4-3].
 * @throws MqttError 0x81
 */
export function readText(bytes: Uint8Array, start: number, end: number): string {
  let ascii = true
  for (let i = start; i < end; i++) {
    const byte = bytes[i]!
    if (byte >= 0x80) ascii = false
    else if (byte < 0x20 || byte === 0x7f) throw controlFault(byte)
  }
  if (ascii) return asciiText(bytes, start, end)
  const text = decode(bytes.subarray(start, end))
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    if ((code >= 0x80 && code <= 0x9f) || (code >= 0xfdd0 && code <= 0xfdef) || code >= 0xfffe) throw controlFault(code)
  }
  return text
}

/** A string for the log. If MQTT forbids it, each byte that is not printable ASCII is written as `\xNN`. */
export function shownText(bytes: Uint8Array): string {
  const text = orRefusal(() => readText(bytes, 0, bytes.length))
  if (typeof text === 'string') return text
  const escape = (char: string): string => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`
  return asBuffer(bytes)
    .toString('latin1', 0, maxShownBytes)
    .replace(/[^ -~]/g, escape)
}

const maxShownBytes = 500

/** Decodes `bytes[start, end)`, which has only ASCII characters. */
export function asciiText(bytes: Uint8Array, start: number, end: number): string {
  if (bytes.length > maxHeapBytes) return asBuffer(bytes).toString('latin1', start, end)
  // Node.js would first move a small array out of V8's heap, which takes longer than the copy, and adds work to each collection.
  copyInto(shortText, 0, bytes, start, end)
  return shortText.toString('latin1', 0, end - start)
}

const shortText = Buffer.allocUnsafeSlow(2 * maxHeapBytes)

/**
 * Checks a string that is only forwarded, such as a user property: well-formed UTF-8 without U+0000.
 * @throws MqttError 0x81
 */
export function checkText(bytes: Uint8Array, start: number, end: number): void {
  let ascii = true
  for (let i = start; i < end; i++) {
    const byte = bytes[i]!
    if (byte >= 0x80) ascii = false
    else if (byte === 0) throw controlFault(0)
  }
  if (!ascii) decode(bytes.subarray(start, end))
}

/** Where the first control character or non-character in the well-formed UTF-8 of `bytes[start, end)` begins; -1: there is none. */
export function findDisallowed(bytes: Uint8Array, start: number, end: number): number {
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!
    if ((byte < 0x20 || byte >= 0x7f) && disallowedAt(bytes, at) > 0) return at
  }
  return -1
}

/** The length in bytes of the control character or non-character that begins at `at`; 0: none begins there. */
export function disallowedAt(bytes: Uint8Array, at: number): number {
  const first = bytes[at]!
  if (first < 0xc2) return first < 0x20 || first === 0x7f ? 1 : 0
  const second = bytes[at + 1]!
  if (first < 0xef) return first === 0xc2 && second <= 0x9f ? 2 : 0
  const third = bytes[at + 2]!
  // U+FDD0 to U+FDEF, U+FFFE and U+FFFF.
  if (first === 0xef)
    return (second === 0xb7 && third >= 0x90 && third <= 0xaf) || (second === 0xbf && third >= 0xbe) ? 3 : 0
  // The last two code points of the other planes.
  return (second & 0x0f) === 0x0f && third === 0xbf && bytes[at + 3]! >= 0xbe ? 4 : 0
}

const maxPropertyText = 1000

/** The text of an error may be long, and may have characters that MQTT forbids [MQTT-1.5.4-1, -2]. */
export function asPropertyText(text: string): string {
  // The cut must not divide a surrogate pair.
  const end = (text.codePointAt(maxPropertyText - 1) ?? 0) > 0xffff ? maxPropertyText - 1 : maxPropertyText
  return text.slice(0, end).replace(/[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/gu, ' ')
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function decode(bytes: Uint8Array): string {
  try {
    return utf8.decode(bytes)
  } catch {
    throw new MqttError(Reason.malformedPacket, 'MQTT-1.5.4-1', 'a string is not well-formed UTF-8')
  }
}

function controlFault(code: number): MqttError {
  const clause = code === 0 ? 'MQTT-1.5.4-2' : 'MQTT-1.5.4'
  return new MqttError(Reason.malformedPacket, clause, `a string contains U+${code.toString(16).padStart(4, '0')}`)
}

/** As `text.startsWith(part, at)`, which is several times slower for short texts, as V8 does not compile it inline. */
export function hasTextAt(text: string, part: string, at: number): boolean {
  if (at + part.length > text.length) return false
  // Names often have the same prefix, so a difference is found sooner from the end.
  for (let i = part.length - 1; i >= 0; i--) if (text.charCodeAt(at + i) !== part.charCodeAt(i)) return false
  return true
}
