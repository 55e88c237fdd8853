import assert from 'node:assert/strict'
import { expect, test } from 'vitest'
import { MosquittoContents } from '../../../src/node/mosquitto-db/contents.ts'
import { MosquittoFile, UnknownFormatError } from '../../../src/node/mosquitto-db/format.ts'
import { MosquittoTransfer } from '../../../src/node/mosquitto-db/transfer.ts'
import { nodeHost } from '../../../src/base/platform/host.ts'
import { defaultLimits } from '../../../src/clients/limits/limits.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { SeededRandom } from '../../support/random.ts'
import { caseCount, givenSeed } from '../../support/size.ts'
import { DbWriter, layouts, State } from './kit.ts'
import type { Config } from '../../../src/node/config/config.ts'

function fileOf(bytes: Buffer): MosquittoFile {
  const read = (position: number, length: number): Buffer => {
    assert(length <= Math.max(64, bytes.length), `${length} bytes are read at once`)
    return bytes.subarray(position, position + length)
  }
  return new MosquittoFile({ size: bytes.length, modifiedMs: 0, version: '', read, close() {} })
}

function sample(layout?: keyof typeof layouts): DbWriter {
  const db = new DbWriter(layout)
  for (let id = 1; id <= 5; id++) db.message(id, `a/${id}`, `payload ${id}`, { retain: id === 1 })
  for (const client of ['one', 'two'])
    db.client(client, { user: 'ann' })
      .queued(client, 5, 9, 2, State.waitForPubrel)
      .queued(client, 2, 7, 2, State.waitForPubcomp)
      .queued(client, 3, 8, 1, State.waitForPuback)
      .queued(client, 4, 9)
  return db.subscription('one', 'a/#').subscription('two', '$share/g/a/+', 1, 8, 7).retained(1)
}

test('a changed file is read, reported as damaged or refused, and no length in it is trusted', () => {
  const host = nodeHost({ debug() {}, info() {}, warn() {}, error() {} })
  const config = { limits: defaultLimits, listeners: [] } as unknown as Config
  const samples = (Object.keys(layouts) as (keyof typeof layouts)[]).map((layout) => sample(layout).bytes)
  const cases = caseCount(300, 100_000)
  let damaged = 0
  for (let seed = givenSeed ?? 1, left = cases; left > 0; seed++, left--) {
    const random = new SeededRandom(seed)
    let bytes = Buffer.from(samples[random.below(samples.length)]!)
    for (let changes = 1 + random.below(4); changes > 0; changes--) {
      const at = random.below(bytes.length)
      if (random.once(8)) bytes = Buffer.concat([bytes.subarray(0, at + 1), bytes.subarray(at + random.below(200))])
      else bytes.fill(random.once(2) ? 255 : random.below(256), at, Math.min(bytes.length, at + 1 + random.below(4)))
    }
    try {
      const file = fileOf(bytes)
      const transfer = new MosquittoTransfer(file, new MemoryStore(), host, config, 1.8e12)
      Array.from(transfer.run())
      if (file.damage.count > 0) damaged++
    } catch (error) {
      if (!(error instanceof UnknownFormatError)) throw new Error(`TEST_SEED=${seed}`, { cause: error })
    }
  }
  expect(damaged).toBeGreaterThan(cases / 3)
})

test('a wrong length in any record costs only that record', () => {
  const { parts } = sample()
  const count = (all: Buffer[]): [number, number] => {
    const file = fileOf(Buffer.concat(all))
    let records = 0
    const add = (): void => void records++
    file.visit({ message: add, client: add, queued: add, subscription: add, retained: add })
    return [records, file.damage.count]
  }
  expect(count(parts)).toEqual([parts.length - 2, 0])
  for (let at = 2; at < parts.length; at++)
    expect(count(parts.with(at, Buffer.from(parts[at]!).fill(0xff, 4, 8)))).toEqual([parts.length - 3, 1])
})

test('memory that Mosquitto has written instead of a user name is no owner', () => {
  const contents = new MosquittoContents()
  fileOf(new DbWriter().client('a', { user: 'ann\0\x07rest' }).bytes).visit(contents)
  expect(contents.sessions.get('a')!.record).toMatchObject({ clientId: 'a', username: undefined })
})

test.each([
  [4, 'Mosquitto 1.6 or newer converts'],
  [7, 'only 5 and 6'],
])('format %i is refused', (format, message) => {
  expect(() => fileOf(sample().bytes.fill(format, 22, 23))).toThrow(message)
})
