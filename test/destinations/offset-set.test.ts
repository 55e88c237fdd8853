import { expect, test } from 'vitest'
import { offsetPageCodec, OffsetSet } from '../../src/destinations/log/offset-set.ts'
import { MemoryStore } from '../../src/store/memory-store.ts'
import { RecordReader, RecordWriter } from '../../src/store/records/codec.ts'
import { SeededRandom } from '../support/random.ts'

test.for([0, 2e14 + 3])('a set of offsets from %i on equals a model, and so does one from its rows', (base) => {
  const random = new SeededRandom(1)
  const rows = new MemoryStore().table('transaction-offsets', offsetPageCodec)
  const set = new OffsetSet(rows, 'set')
  const model = new Array<boolean>(50_000).fill(false)
  for (let round = 0; round < 40; round++) {
    const from = random.below(40_000)
    const end = from + 1 + (round % 15 === 14 ? 9000 : random.below(20))
    set.add(base + from, base + end)
    model.fill(true, from, end)
    const restored = new OffsetSet(rows, 'set')
    for (const [, page] of [...rows]) {
      const writer = new RecordWriter()
      offsetPageCodec.write(writer, page)
      restored.addPage(offsetPageCodec.read(new RecordReader().over(writer.buffer, 0, writer.at)))
    }
    for (const at of [from - 1, from, end - 1, end, random.below(40_000)]) {
      const [offset, length] = [base + at, random.below(12_000)]
      for (const each of [set, restored]) {
        expect(each.has(offset)).toBe(model[at])
        expect(each.next(offset) - base).toBe(model.includes(true, at) ? model.indexOf(true, at) : Infinity)
        expect(each.skip(offset, 1) - base).toBe(model.indexOf(false, at))
        expect(each.skip(offset, -1) - base).toBe(model.lastIndexOf(false, at))
        expect(each.count(offset, offset + length)).toBe(model.slice(at, at + length).filter(Boolean).length)
      }
    }
  }
  set.deletePagesBefore(base + 20_000)
  expect(set.count(base + 20_000, Infinity)).toBe(model.slice(20_000).filter(Boolean).length)
  set.deletePagesBefore(Infinity)
  expect(rows.size).toBe(0)
})
