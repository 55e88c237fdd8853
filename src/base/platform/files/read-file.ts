import { isUtf8 } from 'node:buffer'
import { closeSync, openSync, readSync } from 'node:fs'

/** Text in an unknown encoding. The message says what to do. */
export class EncodingError extends Error {
  override readonly name = 'EncodingError'

  /** @param line where the fault is, counted from 1 */
  constructor(
    message: string,
    public line = 1,
  ) {
    super(message)
  }
}

/** An archive or a compressed file in place of text. */
export class ArchiveError extends EncodingError {}

/** A whole text file, as `textPieces` reads it. @throws as `node:fs` does, and EncodingError */
export function readText(path: string): string {
  return [...readPieces(path)].join('')
}

/** `readText` in pieces, so that the event loop can run in between. @param guessed called when the text is in Windows-1252 */
export function* readPieces(path: string, guessed?: () => void): Generator<string, void> {
  const descriptor = openSync(path, 'r')
  try {
    yield* textPieces(chunksOf(descriptor), guessed)
  } finally {
    closeSync(descriptor)
  }
}

/** @throws EncodingError */
export function decodeText(bytes: Buffer): string {
  return [...textPieces([bytes])].join('')
}

const chunkBytes = 262_144

export function* chunksOf(descriptor: number): Generator<Buffer, void> {
  for (;;) {
    const chunk = Buffer.allocUnsafe(chunkBytes)
    const length = readSync(descriptor, chunk, 0, chunkBytes, null)
    if (length === 0) return
    yield chunk.subarray(0, length)
  }
}

/** `end` is the position after the last complete line or character. */
interface Encoding {
  readonly markBytes: number
  end(bytes: Buffer): number
  decode(bytes: Buffer, guessed: () => void): string
}

/**
 * Decodes UTF-8, UTF-16 with a byte order mark, and Windows-1252. Converts CR LF and CR to LF.
 */
export function* textPieces(chunks: Iterable<Buffer>, guessed = (): void => {}): Generator<string, void> {
  let encoding: Encoding | undefined
  let kept: Buffer[] = []
  let earlierLines = 0
  const pieceOf = (bytes: Buffer): string => {
    try {
      const text = normalized(encoding!.decode(bytes, guessed))
      for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) earlierLines++
      return text
    } catch (error) {
      if (error instanceof EncodingError) error.line += earlierLines
      throw error
    }
  }
  for (const chunk of chunks) {
    kept.push(chunk)
    // Chunks of a long line are collected and joined once.
    if (encoding?.end(chunk) === 0) continue
    let bytes = Buffer.concat(kept)
    kept = [bytes]
    if (!encoding) {
      // A pipe may deliver the byte order mark in parts.
      if (bytes.length < 3) continue
      encoding = encodingOf(bytes)
      bytes = bytes.subarray(encoding.markBytes)
    }
    const end = encoding.end(bytes)
    kept = [bytes.subarray(end)]
    if (end > 0) yield pieceOf(bytes.subarray(0, end))
  }
  const last = Buffer.concat(kept)
  const markBytes = encoding ? 0 : (encoding = encodingOf(last)).markBytes
  yield pieceOf(last.subarray(markBytes))
}

function normalized(text: string): string {
  const nul = text.indexOf('\0')
  if (nul >= 0)
    throw new EncodingError(
      'it contains NUL characters, like UTF-16 without a byte order mark: save it as UTF-8',
      lineAfter(text.slice(0, nul)),
    )
  return text.includes('\r') ? text.replace(/\r\n?/g, '\n') : text
}

function lineAfter(text: string): number {
  return text.split(/\r\n?|\n/).length
}

/** By their first three bytes. */
const archives = new Map([
  ['\x1f\x8b\x08', 'gzip'],
  ['PK\x03', 'ZIP'],
  ['\xfd7z', 'xz'],
  ['(\xb5/', 'Zstandard'],
  ['7z\xbc', '7z'],
])

function encodingOf(bytes: Buffer): Encoding {
  const mark = bytes.toString('latin1', 0, 3)
  const isTar = ['ustar\x0000', 'ustar  \0'].includes(bytes.toString('latin1', 257, 265))
  const archive = isTar ? 'tar' : archives.get(mark)
  if (archive !== undefined)
    throw new ArchiveError(`it is an archive (${archive}), not a text file: extract the file that you need`)
  // A long sequence of ASN.1.
  if (/^0[\x81-\x83]/.test(mark))
    throw new EncodingError('it is binary (DER or PKCS #12): convert it to PEM, as with openssl x509 -inform der')
  if (mark.startsWith('\xff\xfe')) return utf16((text) => text.toString('utf16le'))
  if (mark.startsWith('\xfe\xff')) return utf16((text) => Buffer.from(text).swap16().toString('utf16le'))
  return mark === '\xef\xbb\xbf' ? { ...singleByte, markBytes: 3 } : singleByte
}

function utf16(decode: (bytes: Buffer) => string): Encoding {
  return {
    markBytes: 2,
    end: (bytes) => {
      const even = bytes.length & ~1
      // Keeps a CR for the next piece, which may start with its LF.
      return even > 0 && (bytes[even - 2]! | bytes[even - 1]!) === 0x0d ? even - 2 : even
    },
    decode: (bytes) => {
      if (bytes.length % 2 > 0)
        throw new EncodingError('it ends in the middle of a UTF-16 character', lineAfter(decode(bytes.subarray(0, -1))))
      return decode(bytes)
    },
  }
}

const singleByte: Encoding = {
  markBytes: 0,
  end: (bytes) => bytes.lastIndexOf(0x0a) + 1 || bytes.subarray(0, -1).lastIndexOf(0x0d) + 1,
  decode: (bytes, guessed) => {
    if (isUtf8(bytes)) return bytes.toString('utf8')
    // Line by line, because programs with different encodings may have written to the file.
    const lines = bytes.toString('latin1').split(/(?<=\n|\r(?!\n))/)
    return lines.map((line, index) => lineText(line, index + 1, guessed)).join('')
  },
}

/** @param bytes as Latin-1 text */
function lineText(bytes: string, number: number, guessed: () => void): string {
  const line = Buffer.from(bytes, 'latin1')
  if (isUtf8(line)) return line.toString('utf8')
  const text = bytes.replace(/[\x80-\x9f]/g, (character) => windowsOnly[character.charCodeAt(0) - 0x80]!)
  // The encoding of comments does not matter.
  if (/^\s*#/.test(text)) return text
  if (/[\x80-\x9f]/.test(text))
    throw new EncodingError('it is neither UTF-8 nor Windows-1252: save it as UTF-8', number)
  guessed()
  return text
}

/** Windows-1252 from 0x80 to 0x9F; the rest is Latin-1. Some versions of Node decode all of it as Latin-1. */
const windowsOnly = '€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ'
