import { expect, test } from 'vitest'
import { Checker } from './checker.ts'
import type { ClusterSimulation } from './simulation.ts'

/** A client has retained "old" and then "new". Both were acknowledged, and the node has "old". */
function checkReplacement(qos: 1 | 2, isUncertain: boolean): void {
  const publications = ['old', 'new'].map((id, at) => ({
    ...{ id, topic: 't', qos, retain: true, payload: Buffer.from(id), session: { isUncertain }, must: [] },
    ...{ sends: 1, sentMs: at * 100, sentSeq: at * 10, ackedSeq: at * 10 + 5 },
  }))
  const simulation = {
    history: { sessions: [], publications },
    losses: { retained: new Set() },
    present: ['a'],
    survives: () => true,
    machine: () => ({ broker: { retained: new Map([['t', { payload: () => Buffer.from('old') }]]) } }),
    fail(rule: string) {
      throw new Error(rule)
    },
  }
  new Checker(simulation as unknown as ClusterSimulation).check()
}

test('a retained QoS 2 message of a client with two sessions may be taken for a duplicate', () => {
  expect(() => checkReplacement(2, true)).not.toThrow()
})

test('each other acknowledged retained message replaces the earlier one', () => {
  expect(() => checkReplacement(2, false)).toThrow('stale retained')
  expect(() => checkReplacement(1, true)).toThrow('stale retained')
})
