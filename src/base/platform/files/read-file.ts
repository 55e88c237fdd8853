// No library detects Windows-1252 reliably (chardet takes the line `zoë:…` for ASCII), or reads a password file to which programs with
// different encodings have appended. Decoding such a file as a whole would change user names, so each line is checked for UTF-8.

import { isUtf8 } from 'node:buffer'
import { fstatSync, readSync } from 'node:fs'
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { attempt } from '../../util/attempt.ts'
import { MiB } from '../../util/units.ts'
import { openFile } from './file-system.ts'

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

/** For a file that is read as one string. That takes three times its size in memory. */
const maxTextBytes = 256 * MiB

/** A whole text file, as `textPieces` reads it. @throws as `node:fs` does, also for a file that is too large, and EncodingError */
export function readText(path: string): string {
  return readGuessedText(path, () => {})
}

/** As `readText`. @param guessed called when the text is in Windows-1252 */
export function readGuessedText(path: string, guessed: () => void): string {
  using file = openFile(path)
  checkSize(fstatSync(file.descriptor).size)
  // A pipe has no size.
  let bytes = 0
  const chunks = chunksOf(file.descriptor).map((chunk) => {
    checkSize((bytes += chunk.length))
    return chunk
  })
  return [...textPieces(chunks, guessed)].join('')
}

function checkSize(bytes: number): void {
  if (bytes <= maxTextBytes) return
  const message = `it is larger than ${maxTextBytes / MiB} MiB: check that it is the right file, or split it`
  throw Object.assign(new Error(message), { code: 'EFBIG', syscall: 'read' })
}

/** `readText` in pieces, so that the event loop can run in between. @param guessed called when the text is in Windows-1252 */
export function* readPieces(path: string, guessed?: () => void): Generator<string, void> {
  using file = openFile(path)
  yield* textPieces(chunksOf(file.descriptor), guessed)
}

/** @throws EncodingError */
export function decodeText(bytes: Buffer): string {
  return [...textPieces([bytes])].join('')
}

const chunkBytes = 262_144

/** Only the last chunk is short, even from a pipe, so that the first one shows the type of the file. */
export function* chunksOf(descriptor: number): Generator<Buffer, void> {
  for (let isOpen = true; isOpen;) {
    const chunk = Buffer.allocUnsafe(chunkBytes)
    let length = 0
    while (isOpen && length < chunkBytes) {
      const count = readSync(descriptor, chunk, length, chunkBytes - length, null)
      length += count
      isOpen = count > 0
    }
    yield chunk.subarray(0, length)
  }
}

/**
 * Decodes UTF-8, UTF-16 with a byte order mark, and Windows-1252. Converts CR LF and CR to LF.
 * @param chunks the first one must include the whole byte order mark
 */
export function* textPieces(chunks: Iterable<Buffer>, guessed = (): void => {}): Generator<string, void> {
  let earlierLines = 0
  try {
    for (const bytes of wholeLines(unmarked(chunks))) {
      const text = normalized(isUtf8(bytes) ? bytes.toString() : mixedText(bytes, guessed))
      for (let at = text.indexOf('\n'); at >= 0; at = text.indexOf('\n', at + 1)) earlierLines++
      yield text
    }
  } catch (error) {
    if (error instanceof EncodingError) error.line += earlierLines
    throw error
  }
}

/** Removes a byte order mark, and converts UTF-16 to UTF-8. */
function* unmarked(chunks: Iterable<Buffer>): Generator<Buffer, void> {
  const iterator = Iterator.from(chunks)
  const first = iterator.next().value ?? Buffer.alloc(0)
  rejectBinary(first)
  const encoding = getBOMEncoding(first)
  if (encoding === null || encoding === 'utf-8') {
    yield first.subarray(encoding ? 3 : 0)
    return yield* iterator
  }
  const decoder = new TextDecoder(encoding, { fatal: true })
  const convert = (chunk?: Buffer): Buffer => {
    const text = attempt(() => decoder.decode(chunk, { stream: chunk !== undefined }))
    if (text !== undefined) return Buffer.from(text)
    throw new EncodingError(chunk ? 'it is not valid UTF-16' : 'it ends in the middle of a UTF-16 character')
  }
  yield convert(first)
  yield* iterator.map(convert)
  yield convert()
}

function* wholeLines(chunks: Iterable<Buffer>): Generator<Buffer, void> {
  let rest: Buffer[] = []
  for (const chunk of chunks) {
    // A final CR waits for the next chunk, which may start with its LF.
    const end = chunk.lastIndexOf(0x0a) + 1 || chunk.subarray(0, -1).lastIndexOf(0x0d) + 1
    if (end > 0) {
      yield Buffer.concat([...rest, chunk.subarray(0, end)])
      rest = []
    }
    rest.push(chunk.subarray(end))
  }
  yield Buffer.concat(rest)
}

function mixedText(bytes: Buffer, guessed: () => void): string {
  const windows = new TextDecoder('windows-1252')
  const lines = bytes.toString('latin1').split(/(?<=\n|\r(?!\n))/)
  const texts = lines.map((characters, index) => {
    const line = Buffer.from(characters, 'latin1')
    if (isUtf8(line)) return line.toString()
    const text = windows.decode(line)
    // The encoding of comments does not matter.
    if (/^\s*#/.test(text)) return text
    // The bytes that Windows-1252 does not assign become control characters.
    if (/[\x80-\x9f]/.test(text))
      throw new EncodingError('it is neither UTF-8 nor Windows-1252: save it as UTF-8', index + 1)
    guessed()
    return text
  })
  return texts.join('')
}

function normalized(text: string): string {
  const nul = text.indexOf('\0')
  if (nul >= 0)
    throw new EncodingError(
      'it contains NUL characters, like UTF-16 without a byte order mark: save it as UTF-8',
      text.slice(0, nul).split(/\r\n?|\n/).length,
    )
  return text.includes('\r') ? text.replace(/\r\n?/g, '\n') : text
}

/** By their first three bytes. */
const archives = new Map([
  ['\x1f\x8b\x08', 'gzip'],
  ['PK\x03', 'ZIP'],
  ['\xfd7z', 'xz'],
  ['(\xb5/', 'Zstandard'],
  ['7z\xbc', '7z'],
])

function rejectBinary(bytes: Buffer): void {
  const mark = bytes.toString('latin1', 0, 3)
  const isTar = ['ustar\x0000', 'ustar  \0'].includes(bytes.toString('latin1', 257, 265))
  const archive = isTar ? 'tar' : archives.get(mark)
  if (archive !== undefined)
    throw new ArchiveError(`it is an archive (${archive}), not a text file: extract the file that you need`)
  // A long sequence of ASN.1.
  if (/^0[\x81-\x83]/.test(mark))
    throw new EncodingError('it is binary (DER or PKCS #12): convert it to PEM, as with openssl x509 -inform der')
}
