import { expect, test } from 'vitest'
import { filterWarnings } from '../../../src/node/config/filter-warnings.ts'
import { queueDefaults, streamDefaults } from '../../../src/destinations/definition.ts'
import { errorText, load } from './given.ts'

test('reads queues and streams with units and defaults', () => {
  const file = `
queues:
  jobs: { filter: 'job/#', maxBytes: 1000 }
  plain: {}
streams:
  jobs: { maxAge: 7d, maxBytes: 1.5 GiB }`
  expect(Object.fromEntries(load({ file }).destinations!)).toEqual({
    '$queue/jobs': { ...queueDefaults, filter: 'job/#', maxBytes: 1000 },
    '$queue/plain': queueDefaults,
    '$stream/jobs': { ...streamDefaults, maxAgeSeconds: 604_800, maxBytes: 1.5 * 2 ** 30 },
  })
})

test.each([
  ['queues: [jobs]', 'queues: must be a map of queues by name'],
  ['queues: { a/b: {} }', 'queues.a/b: must be a name of 1 to 249'],
  ['queues: { a: }', 'queues.a: must be a map with settings'],
  ['queues: { a: { filtr: x } }', 'did you mean "filter"?'],
  ['queues: { a: { filter: $share/g/x } }', 'must not be a shared subscription'],
  ['queues: { a: { filter: $tenant/north/x } }', 'must not name topics of tenants'],
  ['queues: { a: { priorities: true, lastValue: true } }', 'cannot be combined with priorities'],
  ['queues: { a: { key: "level:0" } }', 'queues.a.key: must be topic, levels[N]'],
  ['streams: { a: { key: "levels[-1]" } }', 'not "levels[-1]"'],
  ['streams: { a: plant/# }', 'not "plant/#"'],
  ['outputs: { a: { filter: a, to: "kafka://host/t", key: "level:2" } }', '"level:2": is not a valid'],
  ['outputs: { a: { filter: a, to: "https://host/", key: sesame } }', 'a string that may be secret'],
  ['queues: { a: { filter: { topic: a } } }', 'or a list like [a/#, { topic'],
  ['queues: { a: { filter: [a, { topic: a, match: { p: null } }] } }', 'filter.1.match.p: must be a quoted string'],
  ['queues: { a: { filter: [{ topic: a, match: p }] } }', 'filter.0.match: must be a map'],
  ['queues: { a: { filter: [{ topic: a, mach: {} }] } }', 'filter.0.mach: unknown key'],
  ['queues: { a: { filter: [a, a/#/b] } }', 'filter.1: "a/#/b": '],
  ['queues: { a: { maxBytes: much } }', 'a size like 500M'],
  ['streams: { a: { maxAge: 7 } }', 'streams.a.maxAge: must be a time like'],
  ['streams: { a: { maxAge: 7w } }', 'must be a time like'],
  ['streams: { a: { strategy: key } }', 'streams.a.strategy: unknown key'],
])('refuses %s', (file, message) => {
  expect(errorText({ file })).toContain(message)
})

test('a number in match is the text as it is written', () => {
  const { destinations } = load({ file: 'queues: { q: { filter: [{ topic: a, match: { p: 1, v: [1.10] } }] } }' })
  expect(destinations!.get('$queue/q')).toMatchObject({
    bindings: [
      {
        conditions: [
          ['p', '1'],
          ['v', '1.10'],
        ],
      },
    ],
  })
})

test.each([
  [{ filter: 'a, b' }, /its own list item/],
  [{ filter: [{ topic: 'a/*' }] }, /not an MQTT wildcard/],
  [{ filter: 'plant/+', key: 'level:1' }, /is always "plant"/],
  [{ filter: ['plant/+', { topic: 'a' }], key: 'level:3' }, /no level 3/],
  [{ filter: 'plant/+', key: 'level:2' }, /^$/],
  [{ filter: 'plant/#', key: 'level:3' }, /^$/],
  [{ filter: ['a/+', { topic: 'b/+' }], key: 'level:1' }, /^$/],
  [{ filter: 'plant/+', key: 'levels[0]' }, /is always "plant".*the first level is levels\[0\]/],
  [{ filter: 'plant/+', key: 'levels[1]' }, /^$/],
  [{ key: 'level:3' }, /^$/],
])('the warnings for %j are %s', (s, expected) => {
  expect(filterWarnings({ streams: { s } }).join()).toMatch(expected)
})
