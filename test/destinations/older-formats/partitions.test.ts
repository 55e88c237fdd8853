import { expect, test } from 'vitest'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import type { DestinationState, DestinationTables } from '../../../src/destinations/tables.ts'
import { convertUnroutedFilters } from '../../../src/destinations/older-formats/partitions.ts'

test('the public filters that partition 0 has subscribed to keep applying to waiting messages', () => {
  const state = { definition: { ...streamDefaults, filter: 't/#', partitions: 2 } } as DestinationState
  const states = new Map<string, object>([
    ['$stream/old', { ...state, takesUnrouted: true }],
    ['$stream/new', state],
  ])
  convertUnroutedFilters(states as unknown as DestinationTables['states'])
  const formerFilters = ['$stream/old', 't/#'].map((filter) => ({ filter, done: [] }))
  expect([...states.values()]).toEqual([{ ...state, formerFilters }, state])
})
