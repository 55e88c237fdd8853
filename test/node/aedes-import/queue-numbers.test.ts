import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { QueueNumbers } from '../../../src/node/aedes-import/queue-numbers.ts'
import { maxUnusedNumbers } from '../../../src/node/mosquitto-db/contents.ts'
import { packetIdCount, packetIdOf } from '../../../src/sessions/ring.ts'

const packetId = fc.oneof(fc.integer({ min: 1, max: 8 }), fc.integer({ min: 1, max: packetIdCount }))

test('each PUBREL keeps its packet ID, and messages keep their order', async () => {
  const messages = fc.array(fc.option(packetId, { nil: undefined }))
  await fc.assert(
    fc.property(fc.uniqueArray(packetId), messages, fc.constantFrom(0, maxUnusedNumbers), (released, ids, unused) => {
      const numbers = new QueueNumbers(new Set(released), ids[0], { unused })
      const kept: number[] = []
      const seqs = ids.map((id) => {
        const seq = id === undefined ? undefined : numbers.keep(id)
        if (seq === undefined) return numbers.take()
        expect(packetIdOf(seq)).toBe(id)
        kept.push(seq)
        return seq
      })
      const all = [...seqs, ...numbers.released]
      expect(new Set(numbers.released.map(packetIdOf))).toEqual(new Set(released))
      expect(seqs).toEqual(seqs.toSorted((a, b) => a - b))
      expect(new Set(all).size).toBe(all.length)
      for (const seq of [...kept, ...numbers.released])
        expect(seq).toBeLessThan(Math.min(numbers.sentTo, Math.min(...all) + packetIdCount))
    }),
  )
})

test('the IDs of one connection need no unused numbers, wherever they begin', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: packetIdCount - 20, max: packetIdCount }),
      fc.array(fc.boolean()),
      (start, areReleased) => {
        const ids = areReleased.map((_, at) => packetIdOf(start + at))
        const sent = ids.filter((_, at) => !areReleased[at])
        const numbers = new QueueNumbers(new Set(ids).difference(new Set(sent)), sent[0], { unused: 0 })
        const seqs = [...sent.map((id) => numbers.keep(id)!), ...numbers.released].sort((a, b) => a - b)
        expect(seqs).toEqual(ids.map((_, at) => seqs[0]! + at))
      },
    ),
  )
})
