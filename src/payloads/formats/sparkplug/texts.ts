import { isUtf8 } from 'node:buffer'
import { FormatError } from '../decoded.ts'

/** Reads UTF-8, or the Latin-1 that many PLCs send. @throws FormatError */
export function textOf(bytes: Buffer, start: number, end: number): string {
  const text = bytes.toString('utf8', start, end)
  if (!text.includes('\uFFFD') || isUtf8(bytes.subarray(start, end))) return text
  const latin1 = bytes.toString('latin1', start, end)
  // A valid sequence shows damaged UTF-8, and a control character shows another code page.
  if (/[\x80-\uFFFC\uFFFE\uFFFF]/.test(text) || /[\x80-\x9f]/.test(latin1))
    throw new FormatError('a string is neither UTF-8 nor Latin-1')
  return latin1
}
