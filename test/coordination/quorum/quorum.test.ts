import { expect, test } from 'vitest'
import { noChannel, type OpenChannel } from '../../../src/coordination/port/channel.ts'
import { isLeader } from '../../../src/coordination/quorum/leader.ts'
import { majoritySinceMs, reachOf } from '../../../src/coordination/quorum/majority.ts'
import { voterKey, Voters } from '../../../src/coordination/quorum/voters.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'

test.each([
  [1, 1, 'majority'],
  [0, 1, 'minority'],
  [1, 2, 'half'],
  [1, 3, 'minority'],
  [2, 3, 'majority'],
  [2, 4, 'half'],
])('%i of %i voters: %s', (answered, voters, reach) => {
  expect(reachOf(answered, voters)).toBe(reach)
})

test.each([
  [[], Infinity],
  [[Infinity, 5], 5],
  [[Infinity, -Infinity, -Infinity], -Infinity],
  [[1, Infinity, 7], 7],
  [[1, 9, 3, 7], 3],
])('of voters that agreed at %s, a majority agreed at %s', (agreedMs, sinceMs) => {
  expect(majoritySinceMs(agreedMs)).toBe(sinceMs)
})

test.each([
  ['', ['a']],
  ['a', ['b']],
  ['ab', ['c']],
  ['b', ['a']],
  ['abc', []],
])('while "%s" are drained, the leaders are %j', (drained, leaders) => {
  const all = ['a', 'b', 'c']
  const nodes = { isDraining: (node: string) => drained.includes(node) }
  const leads = (self: string): boolean => {
    const channel = { ...noChannel, self, nodes: () => all.filter((node) => node !== self) }
    return isLeader({ draining: nodes.isDraining(self), nodes }, channel)
  }
  expect(all.filter(leads)).toEqual(leaders)
})

test.each([
  ['c', 'b', true],
  ['ac', 'ab', true],
  ['ac', 'b', false],
])('b and c vote: if b knows "%s" and reaches "%s", it may create: %s', (others, reached, mayCreate) => {
  const members = () => [...others].map((node) => ({ node, isReachable: reached.includes(node), hasFeature: true }))
  let announce = (): void => {}
  const channel: OpenChannel = (_kind, listener) => {
    announce = () => listener.announced!('c', voterKey, 1)
    return { ...noChannel, self: 'b', members }
  }
  const voters = new Voters({ channel }, new MemoryStore())
  announce()
  voters.admit()
  expect(voters.whyNoMajority([...reached], 'creation') === undefined).toBe(mayCreate)
})
