import { expect, test } from 'vitest'
import { PacketIds, unknownFingerprint } from '../../src/sessions/packet-ids.ts'
import { SeededRandom } from '../support/random.ts'

test('behaves like a set, with few and many entries', { tags: ['slow'] }, () => {
  const random = new SeededRandom(1)
  const [ours, model] = [new PacketIds(), new Set<number>()]
  let most = 0
  for (const [adds, span] of [
    [1, 65_535],
    [3, 300],
    [3, 65_535],
    [0, 65_535],
  ] as const)
    for (let times = 0; times < (adds === 0 ? 8000 : 4000); times++) {
      const id = 1 + random.below(span)
      if (random.below(4) < adds) {
        ours.add(id)
        model.add(id)
      } else {
        const gone = adds === 0 ? (model.values().next().value ?? id) : id
        expect(ours.delete(gone)).toBe(model.delete(gone))
      }
      expect([ours.has(id), ours.size]).toEqual([model.has(id), model.size])
      if (times % 500 === 0) expect([...ours].sort((a, b) => a - b)).toEqual([...model].sort((a, b) => a - b))
      most = Math.max(most, ours.bytes)
    }
  expect([most, ours.size, ours.bytes]).toEqual([12_288, 0, 0])
})

test.each([3, 1000])('knows the fingerprints of %i ids', (count) => {
  const ids = new PacketIds()
  for (let id = 65_535; id > 65_535 - count; id--) {
    ids.expect(id, 0xff_0000 + id)
    ids.add(id)
  }
  ids.delete(65_534)
  ids.expect(7, 1)
  ids.add(8)
  expect([65_535, 65_533, 8].map((id) => ids.fingerprintOf(id))).toEqual([0xff_ffff, 0xff_fffd, unknownFingerprint])
})

test.each([1, 20, 250])('keeps the fingerprints of about %i ids that are mostly released in order', (window) => {
  const random = new SeededRandom(window)
  const [ids, model] = [new PacketIds(), new Map<number, number>()]
  for (let count = 0; count < 1500; count++) {
    const id = 1 + (count % 700)
    ids.expect(id, 1 + count)
    ids.add(id)
    if (!model.has(id)) model.set(id, 1 + count)
    while (model.size > window + random.below(10)) {
      const gone = [...model.keys()][random.below(5) === 0 ? random.below(model.size) : 0]!
      expect([ids.delete(gone), ids.has(gone)]).toEqual([model.delete(gone), false])
    }
    if (count % 25 === 0) expect(new Map([...ids].map((one) => [one, ids.fingerprintOf(one)]))).toEqual(model)
  }
})

test('uses 12 KiB for all packet ids', () => {
  const ids = new PacketIds()
  for (let id = 1; id <= 65_535; id++) ids.add(id)
  expect([ids.size, ids.bytes, ids.has(65_535), ids.has(0)]).toEqual([65_535, 12_288, true, false])
  expect([...ids]).toHaveLength(65_535)
})
