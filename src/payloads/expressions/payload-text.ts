import { isUtf8 } from 'node:buffer'
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { withoutFinalZeros } from '../formats/decoded.ts'

export interface PayloadText {
  /** Without a byte order mark. Undefined: it is not UTF-8. */
  readonly text: string | undefined
  /** `text` without the zero byte that ends a string in C. */
  readonly plainText: string | undefined
  /** Without the zero bytes at its end, and decoded if it begins like JSON in Latin-1 or UTF-16. */
  readonly content: string | undefined
  /** `content` is the whole payload in UTF-8. */
  readonly isAsPublished: boolean
}

/** For a text that outlasts its message. It may be a slice, which would keep the whole payload in memory. */
export const copyOfText = (text: string): string => ` ${text}`.slice(1)

export function decodePayload(bytes: Buffer): PayloadText {
  if (!isUtf8(bytes)) {
    const legacy = decodeLegacy(bytes)
    return { text: undefined, plainText: undefined, content: legacy && withoutFinalZeros(legacy), isAsPublished: false }
  }
  const whole = bytes.toString()
  const text = whole.startsWith('\uFEFF') ? whole.slice(1) : whole
  const content = withoutFinalZeros(text)
  // After other control characters, the zero bytes are probably data.
  const isString = content.length < text.length && content !== '' && !/[\0-\x08\x0e-\x1f]/.test(content)
  return { text, plainText: isString ? content : text, content, isAsPublished: content.length === whole.length }
}

/** UTF-16 with a byte order mark, or Latin-1. Undefined: it does not begin like an object or array. */
function decodeLegacy(bytes: Buffer): string | undefined {
  const encoding = getBOMEncoding(bytes)
  if (encoding === 'utf-16le' || encoding === 'utf-16be') {
    const text = new TextDecoder(encoding).decode(bytes)
    return bytes.length % 2 === 0 && /^\s*[[{]/.test(text) ? text : undefined
  }
  const unmarked = bytes.subarray(encoding ? 3 : 0)
  return /^\s*[[{]/.test(unmarked.toString('latin1', 0, 1024)) ? fromLatin1(unmarked) : undefined
}

/**
 * Sequences that are valid UTF-8 stay so, because a device may have one text from its firmware and another from its user.
 * A decoder for a single encoding would garble one of them.
 */
function fromLatin1(bytes: Buffer): string {
  const utf16 = new Uint16Array(bytes.length)
  let length = 0
  for (let at = 0; at < bytes.length;) {
    const lead = bytes[at++]!
    const count = lead < 0xc2 || lead > 0xf4 ? 0 : lead < 0xe0 ? 1 : lead < 0xf0 ? 2 : 3
    let code = lead & (0x3f >> count)
    let taken = 0
    while (taken < count && (bytes[at + taken]! & 0xc0) === 0x80) code = (code << 6) | (bytes[at + taken++]! & 0x3f)
    const isShortest = code >= (count === 3 ? 0x10000 : count === 2 ? 0x800 : 0x80)
    if (count === 0 || taken < count || !isShortest || code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) code = lead
    else at += count
    if (code > 0xffff) utf16[length++] = 0xd7c0 + (code >> 10)
    utf16[length++] = code > 0xffff ? 0xdc00 + (code & 0x3ff) : code
  }
  return Buffer.from(utf16.buffer, 0, length * 2).toString('utf16le')
}
