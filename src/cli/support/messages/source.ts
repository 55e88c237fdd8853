import { createReadStream, createWriteStream, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { guessedText } from '../../../node/config/files.ts'
import { linesOf } from '../../../base/util/steps.ts'
import { interruptible, note, type Io } from '../io.ts'
import { readError, readTextPieces, readWith } from '../read-file.ts'
import { createTemporaryFolder } from '../temporary-folder.ts'
import { arrayItems, isJsonArray } from './json-array.ts'

export interface Line {
  /** From 1. */
  readonly number: number
  readonly text: string
}

/** A text file that is read in pieces, and can be read again. */
export class LineFile {
  /** The name in error messages. */
  readonly name: string
  readonly #path: string
  readonly #io: Io
  #isGuessed = false
  #isArray = false

  constructor(name: string, path: string, io: Io) {
    this.name = name
    this.#path = path
    this.#io = io
  }

  /** The place of a line in messages. */
  place(number: number): string {
    return this.#isArray ? `${this.name}, item ${number}` : `${this.name}:${number}`
  }

  /** All lines that are not blank, or the items of a JSON array. @throws CliError */
  *lines(): Generator<Line, void, void> {
    let number = 0
    let start = ''
    for (const piece of this.#pieces()) if ((start += piece).trim().length > 1) break
    this.#isArray = isJsonArray(start)
    for (const text of (this.#isArray ? arrayItems : linesOf)(this.#pieces())) {
      number++
      if (text.trim() !== '') yield { number, text }
    }
  }

  *#pieces(): Generator<string, void, void> {
    const guessed = (): void => {
      if (!this.#isGuessed) note(this.#io, `${this.name} ${guessedText}`)
      this.#isGuessed = true
    }
    try {
      yield* readTextPieces(this.#path, false, guessed)
    } catch (error) {
      throw readError(this.name, error)
    }
  }
}

/**
 * Calls `work` with a file. A pipe is copied to a temporary file first, because it can be read only once.
 * @param path `-`: stdin
 * @throws CliError when it cannot be read, or at a signal
 */
export function withLines<T>(path: string, io: Io, work: (file: LineFile) => Promise<T>): Promise<T> {
  if (path !== '-' && isFile(path)) return work(new LineFile(path, path, io))
  const name = path === '-' ? 'stdin' : path
  return withTemporaryFile(name, io, async (file, copy) => {
    const source: Readable = path === '-' ? io.stdin : createReadStream(path)
    await pipeline(source, createWriteStream(copy, { mode: 0o600 })).catch((error: unknown) => {
      throw readError(name, error)
    })
    return work(file)
  })
}

/**
 * Calls `work` with a file that does not exist yet, and removes it at the end.
 * @throws CliError at a signal
 */
export async function withTemporaryFile<T>(
  name: string,
  io: Io,
  work: (file: LineFile, path: string) => Promise<T>,
): Promise<T> {
  using folder = createTemporaryFolder('godwit-')
  const path = join(folder.path, 'messages')
  return await interruptible(io, work(new LineFile(name, path, io), path))
}

function isFile(path: string): boolean {
  const found = readWith(path, (name) => statSync(name))
  // A directory gets its own message when it is read.
  return found.isFile() || found.isDirectory()
}
