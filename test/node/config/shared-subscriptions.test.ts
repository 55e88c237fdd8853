import { expect, test } from 'vitest'
import { needsRestart } from '../../../src/node/config/settings.ts'
import { errorText, load } from './given.ts'

test('a group can have its own strategy, and a reload applies it', () => {
  const file = 'sharedSubscriptions: { groups: { ingest: { strategy: hash-topic } } }'
  expect(load({ file }).sharedSubscriptions).toEqual({
    strategy: 'balanced',
    groups: new Map([['ingest', 'hash-topic']]),
  })
  expect(needsRestart('sharedSubscriptions.groups.ingest.strategy')).toBe(false)
})

test.each([
  ['{ strategy: hash_clientid }', /sharedSubscriptions\.strategy.*balanced, hash-client, hash-topic/],
  ['{ groups: { g: hash-topic } }', /sharedSubscriptions\.groups\.g.*a map with strategy/],
  ['{ groups: { g: {} } }', /sharedSubscriptions\.groups\.g.*strategy/],
  ['{ groups: { $share/g: { strategy: hash-topic } } }', /must be the GROUP of/],
])('rejects %s', (section, error) => {
  expect(errorText({ file: `sharedSubscriptions: ${section}` })).toMatch(error)
})
