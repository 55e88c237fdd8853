import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { bucketCount, bucketOf } from '../../../src/base/util/bucket-map.ts'
import { PackedMap } from '../../../src/base/util/packed-map.ts'
import { overrunBytes, TextPacker } from '../../../src/base/util/text-packer.ts'
import { mix } from '../../../src/base/util/hash.ts'

/** Keys of few buckets in two shards, so that small maps have long chains and many compactions. */
const usedBuckets = [0, 1, 15, 16]
const keys: string[] = []
for (let at = 0; keys.length < 400; at++) {
  const key = ['device-', 'gerät-', '装置', 'k'.repeat(130)][keys.length % 4]! + at
  if (usedBuckets.includes(bucketOf(key))) keys.push(key)
}

const noise = (seed: number, length: number) =>
  Array.from({ length }, (_, at) => String.fromCharCode(mix(seed + at) & 127)).join('')
const piece = fc.oneof(
  fc.constantFrom('', '\0', '\u0001', '\ufeff', 'disconnected', 'myfwgp0o\u0002', '10.0.0.1:40000', 'é', '😀'),
  fc.string({ unit: 'binary', maxLength: 8 }),
  fc.tuple(fc.constantFrom('a', 'ab', 'abc', 'abcde'), fc.nat(300)).map(([text, count]) => text.repeat(count)),
  fc.tuple(fc.nat(20), fc.nat(600)).map(([seed, length]) => noise(seed, length)),
)
const text = fc.array(piece, { maxLength: 8 }).map((pieces) => pieces.join(''))
const rowOf = (at: number, round = 0) =>
  `\u0001myf${(mix(at + round) >>> 8).toString(36)}\u0002node-a\u000210.0.${at >> 8}.${at & 255}:40000\u0002disconnected\u0001firmware=1.${at % 7}`

function load(map: PackedMap, key: string, value: string): void {
  const bytes = Buffer.from(`<${key}|${value}>`)
  const keyTo = 1 + Buffer.byteLength(key)
  map.load(bytes, 1, keyTo, keyTo + 1, bytes.length - 1)
}

test('each packed text stays readable while later ones add samples', async () => {
  await fc.assert(
    fc.property(fc.array(text, { maxLength: 40, size: 'max' }), (texts) => {
      const packer = new TextPacker()
      const results = texts.map((one) => {
        const length = packer.pack(one)
        return packer.packed.slice(0, length + overrunBytes)
      })
      assert.deepEqual(
        results.map((bytes) => packer.unpack(new DataView(bytes.buffer), 0, Math.max(0, bytes.length - overrunBytes))),
        texts,
      )
    }),
  )
})

test('long texts are packed, also when the samples are full', () => {
  const map = new PackedMap(0x5eed)
  const valueOf = (at: number) => noise(at * 1000, 500)
  // Only these counts give a sample.
  for (let at = 1, sampled = 1; at < 400_000; at++)
    if (at === sampled) {
      map.set(`key-${at}`, valueOf(at))
      sampled = Math.ceil(sampled * 1.5)
    } else map.set('other', 'x')
  for (const [key, value] of map.entries()) if (key !== 'other') expect(value).toBe(valueOf(Number(key.slice(4))))
  for (const long of [noise(1, 70_000).repeat(2), '語'.repeat(131_072), valueOf(1) + noise(7, 9000) + valueOf(1)]) {
    map.set(long.slice(0, 2000), long)
    assert.equal(map.get(long.slice(0, 2000)), long)
  }
})

test('runs of changes agree with a map, also during an iteration', async () => {
  const run = fc.record({
    action: fc.constantFrom('set', 'load', 'delete', 'next', 'endLoad'),
    first: fc.nat(keys.length),
    count: fc.nat(200),
    value: text,
  })
  await fc.assert(
    fc.property(fc.array(run, { minLength: 20 }), (runs) => {
      const map = new PackedMap(0x5eed)
      const model = new Map<string, string>()
      let walk: { entries: Iterator<[string, string], void>; owed: Set<string>; seen: Set<string> } | undefined
      const next = () => {
        walk ??= { entries: map.entries(), owed: new Set(model.keys()), seen: new Set() }
        const { done, value } = walk.entries.next()
        if (done) {
          assert.deepEqual([...walk.owed], [])
          walk = undefined
          return
        }
        assert.equal(value[1], model.get(value[0]))
        assert.ok(!walk.seen.has(value[0]))
        walk.seen.add(value[0])
        walk.owed.delete(value[0])
      }
      for (const { action, first, count, value } of runs)
        for (let at = first; at < first + count; at++) {
          const key = keys[at % keys.length]!
          assert.equal(map.get(key), model.get(key))
          if (action === 'next') next()
          else if (action === 'endLoad') map.endLoad()
          else if (action === 'set' || action === 'load') {
            if (action === 'set') map.set(key, value + at)
            else load(map, key, value + at)
            // The order is that of the last writes.
            model.delete(key)
            model.set(key, value + at)
          } else {
            assert.equal(map.delete(key), model.delete(key))
            walk?.owed.delete(key)
          }
          assert.equal(map.get(key), model.get(key))
          assert.equal(map.has(key), model.has(key))
        }
      const buckets = usedBuckets.map((number) => [...model].filter(([key]) => bucketOf(key) === number))
      assert.deepEqual(
        usedBuckets.map((number) => [...map.bucket(number)]),
        buckets,
      )
      assert.deepEqual(
        map.buckets(1, bucketCount).flatMap((bucket) => [...bucket]),
        buckets.slice(1).flat(),
      )
      assert.deepEqual(
        [...map.keys()],
        buckets.flat().map(([key]) => key),
      )
      assert.equal(map.size, model.size)
    }),
    { numRuns: 20 },
  )
})

test('half a surrogate pair becomes U+FFFD, and the key stays in the bucket of that spelling', () => {
  const map = new PackedMap(0x5eed)
  map.set('a\ud800', 'b\udc00')
  expect(map.get('a\ud800')).toBe('b\ufffd')
  expect([...map.bucket(bucketOf('a\ufffd'))]).toEqual([['a\ufffd', 'b\ufffd']])
})

test('changed and deleted entries leave no garbage, and `bytes` follows the memory', () => {
  const count = 20_000
  const map = new PackedMap(0x5eed)
  for (let round = 0; round < 5; round++) {
    for (let at = 0; at < count; at++) map.set(`device-${at}`, rowOf(at, round))
    expect(map.allocatedBytes / count).toBeLessThan(60)
    expect(Math.abs(map.bytes / map.allocatedBytes - 1)).toBeLessThan(0.1)
  }
  const full = map.allocatedBytes
  for (let at = count / 4; at < count; at++) map.delete(`device-${at}`)
  expect(map.allocatedBytes).toBeLessThan(full / 3)
  for (let at = 0; at < count / 4; at++) map.delete(`device-${at}`)
  expect(map.bytes).toBe(0)
  expect(map.allocatedBytes).toBeLessThan(20_000)
})

test('a loaded map takes no more memory than one that was filled with `set`', () => {
  const [loaded, filled] = [new PackedMap(0x5eed), new PackedMap(0x5eed)]
  for (let at = 0; at < 30_000; at++) {
    load(loaded, `device-${at % 20_000}`, rowOf(at))
    filled.set(`device-${at % 20_000}`, rowOf(at))
  }
  loaded.endLoad()
  assert.deepEqual([...loaded.entries()], [...filled.entries()])
  expect(loaded.bytes).toBe(filled.bytes)
  expect(loaded.allocatedBytes).toBeLessThan(1.1 * filled.allocatedBytes)
})
