import { parseJson } from '../../base/util/attempt.ts'

/** A longer text could need much memory. */
const mostParsedBytes = 64 * 1024
const edgeBytes = 256

/** For the error message of a payload that lacks its format. A large payload is judged by its start and its end. */
export function isJsonText(bytes: Buffer): boolean {
  // Trimming also removes a byte order mark. Firmware in C may send the zero at the end of its string.
  const trimmed = (start: number, end?: number): string => bytes.toString('utf8', start, end).replace(/\0$/, '').trim()
  if (bytes.length > mostParsedBytes)
    return /^(\{\s*"|\[\s*[-\d"[{tfn])/.test(trimmed(0, edgeBytes)) && /[\]}]$/.test(trimmed(bytes.length - edgeBytes))
  return parseJson(trimmed(0)) !== undefined
}
