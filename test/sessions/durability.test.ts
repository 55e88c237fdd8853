import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { DurabilityRules, type DurabilityRule } from '../../src/sessions/durability.ts'
import { parseFilter, Topic } from '../../src/base/message/topic.ts'
import type { Durability } from '../../src/store/port.ts'
import { filters, naiveMatches, topicNames } from '../routing/naive.ts'

const topic = (name: string): Topic => new Topic(name, Buffer.from(name))
const rulesOf = (rules: readonly (readonly [filter: string, durability: Durability])[]): DurabilityRule[] =>
  rules.map(([filter, durability]) => ({ filter: parseFilter(filter).filter, durability }))

const table = rulesOf([
  ['telemetry/alarm/#', 'fsync'],
  ['telemetry/#', 'os'],
  ['+/debug', 'memory'],
  ['a/+/c', 'memory'],
  ['exact', 'memory'],
  ['$internal/#', 'os'],
])
describe('the first matching rule applies, otherwise the class of the listener', () => {
  const rules = new DurabilityRules(table)
  for (const [name, listener, wanted] of [
    ['telemetry', 'fsync', 'os'],
    ['telemetry/', 'fsync', 'os'],
    ['telemetry/x/y', 'fsync', 'os'],
    ['telemetryx', 'fsync', 'fsync'],
    ['telemetry/alarm', 'memory', 'fsync'],
    ['telemetry/alarm/fire', 'memory', 'fsync'],
    ['telemetry/alarms', 'memory', 'os'],
    ['telemetry/debug', 'fsync', 'os'],
    ['x/debug', 'fsync', 'memory'],
    ['/debug', 'fsync', 'memory'],
    ['x/debug/y', 'os', 'os'],
    ['$SYS/debug', 'fsync', 'fsync'],
    ['$internal', 'fsync', 'os'],
    ['$internal/a', 'fsync', 'os'],
    ['a//c', 'fsync', 'memory'],
    ['a/b/c', 'fsync', 'memory'],
    ['a/b/c/', 'fsync', 'fsync'],
    ['a/b', 'fsync', 'fsync'],
    ['exac', 'fsync', 'fsync'],
    ['exact', 'fsync', 'memory'],
    ['exact/', 'fsync', 'fsync'],
    ['unruled', 'memory', 'memory'],
  ] as const)
    test(`${name} through a listener of class ${listener}: ${wanted}`, () => {
      const known = topic(name)
      expect(rules.of(known, listener)).toBe(wanted)
      expect(rules.of(known, listener)).toBe(wanted)
    })
})

test('applies the class of the current listener each time', () => {
  const rules = new DurabilityRules(table)
  const withoutRule = topic('unruled')
  expect((['fsync', 'os', 'memory', 'fsync'] as const).map((listener) => rules.of(withoutRule, listener))).toEqual([
    'fsync',
    'os',
    'memory',
    'fsync',
  ])
})

test('does not look at the topic without rules', () => {
  const rules = new DurabilityRules([])
  const any = topic('a')
  expect(rules.none).toBe(true)
  expect(new DurabilityRules(table).none).toBe(false)
  expect(rules.of(any, 'os')).toBe('os')
  expect(any.durability).toBeUndefined()
})

test('a new instance does not reuse the cached results of another one', () => {
  const before = new DurabilityRules(rulesOf([['a', 'os']]))
  const after = new DurabilityRules(rulesOf([['+', 'memory']]))
  const known = topic('a')
  for (let round = 0; round < 2; round++) {
    expect(before.of(known, 'fsync')).toBe('os')
    expect(after.of(known, 'fsync')).toBe('memory')
  }
})

test('gives the same results as a simple filter match for random rules and topics', async () => {
  const durability = fc.constantFrom('fsync', 'os', 'memory')
  const rules = fc.array(fc.record({ filter: filters.map((text) => parseFilter(text).filter), durability }), {
    maxLength: 5,
  })
  const asked = fc.array(topicNames, { minLength: 1, maxLength: 5 })
  await fc.assert(
    fc.property(rules, asked, durability, (given, names, listener) => {
      const made = new DurabilityRules(given)
      for (const name of names) {
        const wanted = given.find(({ filter }) => naiveMatches(filter, name))?.durability ?? listener
        const known = topic(name)
        expect([made.of(known, listener), made.of(known, listener)]).toEqual([wanted, wanted])
      }
    }),
    { numRuns: 2000 },
  )
})
