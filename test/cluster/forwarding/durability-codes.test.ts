import { expect, test } from 'vitest'
import { decodeDurability, encodeDurability } from '../../../src/cluster/forwarding/publish-frame.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'

test.each([
  [0, 'fsync', 'replicated'],
  [1, 'os', 'fsync'],
  [2, 'memory', 'memory'],
] as const)('code %i is %s without a replica and %s with one', (code, local, replicated) => {
  const withReplica = Object.assign(new MemoryStore(), { highestDurability: 'replicated' })
  expect([encodeDurability(local, new MemoryStore()), encodeDurability(replicated, withReplica)]).toEqual([code, code])
  expect([decodeDurability(code, new MemoryStore()), decodeDurability(code, withReplica)]).toEqual([local, replicated])
})
