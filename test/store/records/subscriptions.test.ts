import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { writeSubscription } from '../../../src/store/records/records.ts'
import { PackedSubscriptions } from '../../../src/store/records/subscriptions.ts'

const commands = <T>(argument: fc.Arbitrary<T>) =>
  fc.array(fc.record({ do: fc.constantFrom('set', 'set', 'delete', 'clear'), it: argument }), { maxLength: 60 })

describe('PackedSubscriptions', () => {
  test.each<[string, string[]]>([
    ['none', []],
    ['short filters', ['a', 'a/b', 'c/#', '+', 'd']],
    ['other characters than ASCII', ['a', 'ä/+', '温度/+']],
    ['a long filter', ['a', 'x'.repeat(128)]],
    ['the most that are packed', Array.from({ length: 32 }, (_, at) => String(at).padEnd(127, 'x'))],
    ['more than are packed', Array.from({ length: 33 }, (_, at) => String(at))],
  ])('are read as they were written: %s', (_, filters) => {
    const grants = filters.map((filter, at) => [filter, [0, 127, 128, -0x8000_0000][at] ?? -1] as const)
    const writer = new RecordWriter()
    writer.varint(grants.length)
    PackedSubscriptions.of(grants).forEach((grant, filter) => writeSubscription(writer, filter, grant))
    const reader = new RecordReader().over(writer.view(), 0, writer.at)
    const read = PackedSubscriptions.read(reader)
    expect([[...read], read.size, reader.left]).toEqual([grants, grants.length, 0])
  })

  test('expand from a template as they were, also if the client ID equals a length or a grant', async () => {
    const ids = ['a', 'b', 'ab', '\u0001', 'ü', '']
    const filters = fc.uniqueArray(fc.constantFrom('d/ID', 'ID/ID/#', 'a', 'x'.repeat(97), 'x'.repeat(98)))
    await fc.assert(
      fc.property(filters, fc.constantFrom(0, 1, 97, 98), (patterns, grant) => {
        for (const id of [...ids, ...ids]) {
          const grants = patterns.map((pattern) => [pattern.replaceAll('ID', id), grant] as const)
          const expanded = PackedSubscriptions.of(grants).compact(id).expand(id)
          expect([[...expanded], expanded.size]).toEqual([grants, grants.length])
          expanded.set('added', 1)
        }
      }),
    )
  })

  test('of devices that differ only in their client ID share a template', () => {
    const [, second, third] = ['m1', 'm2', 'm3'].map((id) => PackedSubscriptions.of([[`meters/${id}`, 1]]).compact(id))
    expect(third).toBe(second)
  })

  test('behave like a map', async () => {
    // Filters with common prefixes, with one-byte and two-byte characters, and more than fit in one string.
    const filter = fc.oneof(
      fc.constantFrom('a', 'a/b', 'c/#', 'ä/+', '温度/+', 'x'.repeat(127), 'x'.repeat(128), 'y'.repeat(65_535)),
      fc.nat(60).map(String),
    )
    const grants = [0, 1, 2, 127, 128, 0x7fff_ffff, -0x8000_0000, -1]
    await fc.assert(
      fc.property(fc.nat(40), commands(filter), (first, steps) => {
        const grantsBefore = Array.from({ length: first }, (_, at) => [String(at), at] as const)
        const subscriptions = PackedSubscriptions.of(grantsBefore)
        const map = new Map<string, number>(grantsBefore)
        for (const [at, { do: what, it }] of steps.entries()) {
          if (what === 'set') {
            const grant = grants[at % grants.length]!
            subscriptions.set(it, grant)
            map.set(it, grant)
          } else if (what === 'delete') expect(subscriptions.delete(it)).toBe(map.delete(it))
          else {
            subscriptions.clear()
            map.clear()
          }
          expect([subscriptions.get(it), subscriptions.has(it)]).toEqual([map.get(it), map.has(it)])
          expect(subscriptions.size).toBe(map.size)
          expect(new Map(subscriptions)).toEqual(map)
          expect([...subscriptions.keys()].sort()).toEqual([...map.keys()].sort())
        }
      }),
      { numRuns: 300 },
    )
  })
})
