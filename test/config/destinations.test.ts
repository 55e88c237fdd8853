import { expect, test } from 'vitest'
import { queueDefaults, streamDefaults } from '../../src/destinations/definition.ts'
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
  ['queues: { a/b: {} }', 'queues.a/b: must be a name of 1 to 128'],
  ['queues: { a: }', 'queues.a: must be a map with settings'],
  ['queues: { a: { filtr: x } }', 'did you mean "filter"?'],
  ['queues: { a: { filter: $share/g/x } }', 'must not be a shared subscription'],
  ['queues: { a: { filter: $tenant/north/x } }', 'must not name topics of tenants'],
  ['queues: { a: { priorities: true, lastValue: true } }', 'not possible together with priorities'],
  ['queues: { a: { key: "level:0" } }', 'queues.a.key: must be topic, level:N'],
  ['queues: { a: { maxBytes: much } }', 'a size like 500M'],
  ['streams: { a: { maxAge: 7 } }', 'streams.a.maxAge: must be a time like'],
  ['streams: { a: { maxAge: 7w } }', 'must be a time like'],
  ['streams: { a: { strategy: key } }', 'streams.a.strategy: unknown key'],
])('refuses %s', (file, message) => {
  expect(errorText({ file })).toContain(message)
})
