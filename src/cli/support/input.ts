import type { Readable } from 'node:stream'
import { readWhole } from '../../base/platform/files/read-whole.ts'
import { CliError, Exit } from './io.ts'

/** The largest payload that a PUBLISH could carry, and so the longest line that makes sense. */
const maxPayloadBytes = 268_435_455

/**
 * Splits a stream at its newlines. Lines are bytes, in any encoding.
 * They are returned in batches, one for each chunk, so that a caller can process a batch without awaiting each line.
 * The last line needs no newline.
 */
export async function* lineBatches(input: Readable): AsyncGenerator<readonly Buffer[]> {
  let partial: Buffer[] = []
  let partialBytes = 0
  for await (const chunk of input as AsyncIterable<Buffer | string>) {
    const bytes = Buffer.from(chunk as Buffer)
    const batch: Buffer[] = []
    let start = 0
    for (let end = bytes.indexOf(10); end >= 0; end = bytes.indexOf(10, start)) {
      const line = bytes.subarray(start, end)
      batch.push(partial.length === 0 ? line : Buffer.concat([...partial, line]))
      partial = []
      partialBytes = 0
      start = end + 1
    }
    if (start < bytes.length) {
      partial.push(bytes.subarray(start))
      partialBytes += bytes.length - start
      if (partialBytes > maxPayloadBytes) throw tooLong('a line of stdin')
    }
    if (batch.length > 0) yield batch
  }
  if (partial.length > 0) yield [Buffer.concat(partial)]
}

/** All of a stream. */
export function wholeInput(input: Readable): Promise<Buffer> {
  return readWhole(input, maxPayloadBytes, () => tooLong('stdin'))
}

function tooLong(what: string): CliError {
  return new CliError(Exit.failure, `${what} exceeds the maximum MQTT message size (${maxPayloadBytes} bytes)`)
}
