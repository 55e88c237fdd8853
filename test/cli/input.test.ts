import { Readable } from 'node:stream'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { lineBatches, wholeInput } from '../../src/cli/support/input.ts'

test('returns the same lines, however the bytes are split', async () => {
  const byte = fc.constantFrom(10, 10, 65, 13, 255)
  await fc.assert(
    fc.property(fc.array(fc.array(byte, { minLength: 1 })), async (cuts) => {
      const chunks = cuts.map((bytes) => Buffer.from(bytes))
      const whole = Buffer.concat(chunks).toString('latin1')
      const lines: string[] = []
      for await (const batch of lineBatches(Readable.from(chunks, { objectMode: true })))
        lines.push(...batch.map((line) => line.toString('latin1')))
      // A trailing newline does not start another, empty line.
      const wanted = whole.split('\n')
      if (wanted.at(-1) === '') wanted.pop()
      expect(lines).toEqual(wanted)
    }),
  )
})

test('reads a whole stream', async () => {
  expect(await wholeInput(Readable.from([Buffer.from('a\n'), Buffer.from([255])]))).toEqual(Buffer.from([97, 10, 255]))
  expect(await wholeInput(Readable.from([]))).toEqual(Buffer.alloc(0))
})
