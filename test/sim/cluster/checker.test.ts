import { expect, test } from 'vitest'
import { Checker } from './checker.ts'
import { persistentSeconds, type SimulatedClient } from './client.ts'
import { ClusterSimulation } from './simulation.ts'

/** Checks a client that had this number of sessions at once, and whose acknowledged QoS 2 message came back `copies` times. */
function check(sessionCount: number, copies: number): void {
  const client = { options: { id: 'c' }, simulation: {} }
  const session = { client, sinceSeq: 0, homes: new Set(), subscriptions: [] as object[], deliveries: [] as object[] }
  session.subscriptions.push({ session, filter: 't', maybeFrom: 0, certainTo: Infinity, overFrom: Infinity })
  const publication = {
    id: 'm',
    topic: 't',
    qos: 2,
    by: client,
    session,
    must: session.subscriptions,
    nodes: new Set(),
    sends: 1,
    sentSeq: 1,
    ackedSeq: 2,
  }
  for (let count = 0; count < copies; count++) session.deliveries.push({ publication, topic: 't', qos: 2, seq: 3 })
  const simulation = (client.simulation = {
    history: { sessions: [session], publications: [publication] },
    clients: [],
    present: ['a'],
    machine: () => ({ broker: {} }),
    sessions: { hadTwo: () => sessionCount > 1, count: () => sessionCount },
    losses: { broughtBack: new Set(), kept: new Set(), had: () => false },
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

function connected(simulation: ClusterSimulation, node: string): SimulatedClient {
  const client = simulation.client({ id: `at-${node}`, version: 5, expirySeconds: persistentSeconds })
  simulation.run(10_000, () => simulation.isOpen(node))
  client.connect(node, { clean: false })
  simulation.run(1000)
  return client
}

/** The rule that the checker finds broken. */
function verdict(simulation: ClusterSimulation): string {
  try {
    new Checker(simulation).check()
    return 'allowed'
  } catch (fault) {
    return (fault as Error).message.replace(/:.*/, '')
  }
}

// The publisher is at node a, and the subscriber at node b.
test.each([
  ['a', 'in between', 1, 'allowed'],
  ['b', 'in between', 1, 'allowed'],
  ['b', 'in between', 2, 'MQTT-3.3.1-1'],
  ['c', 'in between', 1, 'MQTT-3.3.1-1'],
  ['a', 'before', 1, 'MQTT-3.3.1-1'],
  ['b', 'afterwards', 1, 'MQTT-3.3.1-1'],
])('node %s crashes %s, and a QoS 1 message has %i repeats without DUP: %s', (node, when, repeats, expected) => {
  const simulation = new ClusterSimulation({ seed: 1, nodes: 3 })
  const crashIf = (moment: string): void => {
    if (moment === when) simulation.restart(node)
    simulation.run(1000)
  }
  crashIf('before')
  const subscriber = connected(simulation, 'b')
  subscriber.subscribe('t', 1, false)
  connected(simulation, 'a').publish({ topic: 't', qos: 1, retain: false, isEmpty: false })
  simulation.run(1000)
  crashIf('in between')
  const { deliveries } = subscriber.session
  const repeat = { ...deliveries[0]!, seq: simulation.time.seq, ms: simulation.time.now() }
  for (let count = 0; count < repeats; count++) deliveries.push(repeat)
  simulation.run(1000)
  crashIf('afterwards')
  expect(verdict(simulation)).toBe(expected)
})

// The clock of node a is 3 s ahead. It has the first message, and node b the second one.
test.each([
  ['apart', 2000, 'allowed'],
  ['apart', 4000, 'stale retained'],
  ['linked', 2000, 'stale retained'],
])('nodes are %s, and a retained message loses against one from %i ms before: %s', (links, afterMs, expected) => {
  const simulation = new ClusterSimulation({ seed: 1, nodes: 2 })
  simulation.machine('a').stepClock(3000)
  const [first, second] = [connected(simulation, 'a'), connected(simulation, 'b')]
  const retained = { topic: 't', qos: 1, retain: true, isEmpty: false } as const
  if (links === 'apart') simulation.partition(['a'], ['b'])
  first.publish(retained)
  simulation.run(afterMs)
  // The checker reads the retained message at node a, which the second message does not reach.
  simulation.partition(['a'], ['b'])
  second.publish(retained)
  simulation.run(1000)
  expect(verdict(simulation)).toBe(expected)
})
