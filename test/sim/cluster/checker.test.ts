import { expect, test } from 'vitest'
import { Checker } from './checker.ts'
import type { ClusterSimulation } from './simulation.ts'

/** Checks a client that had this number of sessions at once, and whose acknowledged QoS 2 message came back `copies` times. */
function check(sessionCount: number, copies: number): void {
  const client = { options: { id: 'c' }, simulation: {} }
  const session = { client, sinceSeq: 0, homes: new Set(), subscriptions: [] as object[], deliveries: [] as object[] }
  session.subscriptions.push({ session, filter: 't', maybeFrom: 0, certainTo: Infinity, overFrom: Infinity })
  const publication = {
    ...{ id: 'm', topic: 't', qos: 2, by: client, session, must: session.subscriptions, nodes: new Set() },
    ...{ sends: 1, sentSeq: 1, ackedSeq: 2 },
  }
  for (let count = 0; count < copies; count++) session.deliveries.push({ publication, topic: 't', qos: 2, seq: 3 })
  const simulation = (client.simulation = {
    history: { sessions: [session], publications: [publication] },
    clients: [],
    sessions: { hadTwo: () => sessionCount > 1, count: () => sessionCount },
    losses: { broughtBack: new Set(), had: () => false },
    hasSkew: true,
    survives: () => true,
    fail(rule: string) {
      throw new Error(rule)
    },
  })
  new Checker(simulation as unknown as ClusterSimulation).check()
}

test.each([1, 2])('a client with %i sessions must get a QoS 2 message, and at most once from each', (sessions) => {
  expect(() => check(sessions, 0)).toThrow('QoS 2 lost')
  expect(() => check(sessions, sessions)).not.toThrow()
  expect(() => check(sessions, sessions + 1)).toThrow('exactly once')
})
