import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../src/destinations/stream/stream.ts'
import { anonymous } from '../../../src/base/quotas/quotas.ts'
import { Topology } from '../../protocols/amqp/support/bindings.ts'
import { startAmqp } from '../../protocols/amqp/support/client.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { missed } from '../../support/missed.ts'

type Naming = (number: number) => string

const digest = (text: string): Buffer => createHash('sha256').update(text).digest()
const numbered = (prefix: string, number: number): string => prefix + String(number).padStart(16 - prefix.length, '0')
const letters: Naming = (number) =>
  Array.from(digest(`${number}`).subarray(0, 16), (byte) => 'ghjkmnpq'[byte % 8]).join('')

/** All names have 16 characters, because a name counts with its size. */
const namings: Record<string, Naming> = {
  'one counted prefix': (number) => numbered('sensor-', number),
  'two counted prefixes': (number) => numbered(number % 5 === 0 ? 'pump-' : 'backend-', number),
  'digits only': (number) => numbered('86447504', number),
  'random in mixed case': (number) => digest(`${number}`).toString('base64url').slice(0, 16),
}

function randomOf(seed: number): (below: number) => number {
  let calls = 0
  return (below) => digest(`${seed}/${calls++}`).readUInt32BE() % below
}

/** Sessions of two users are left behind, resumed, subscribed and filled beyond all limits. @returns what the clients notice */
function runMqtt(seed: number, nameOf: Naming): string[] {
  const random = randomOf(seed)
  const limits = { sessionBytes: 30_000, queueBytesTotal: 60_000, delayedMessages: 12, abandonedSeconds: 4 }
  const cluster = new TestCluster(['a'], { limits, logIns: true })
  return Array.from({ length: 150 }, () => {
    const [number, action, topic] = [random(60), random(4), `t/${random(3)}`]
    const username = number % 6 === 0 ? 'bob' : 'ann'
    const client = cluster.dial('a', nameOf(number), {
      username,
      clean: number % 7 === 0,
      version: action === 3 ? 5 : 4,
    })
    cluster.until(() => client.state !== 'new')
    if (client.state !== 'connected' || client.reason !== 0) return 'refused'
    if (action < 2) cluster.subscribe(client, topic, 1)
    else if (action === 2) cluster.publish(client, topic, ['x'.repeat(2000), 'y'.repeat(2000)])
    else cluster.publish(client, '$delayed/600/t', ['z'])
    cluster.run(50)
    const { ledger, parts } = cluster.machine('a').broker
    const seen = [client.present, client.granted, client.received.length, client.state]
    client.disconnect()
    return JSON.stringify([...seen, missed(ledger, 'queue-full'), ledger.abandonedSessions, parts.delayed.size])
  })
}

/** The same for the connections, queues, bindings, exchanges and groups of a backend. */
function runAmqp(seed: number, nameOf: Naming): string[] {
  const random = randomOf(seed)
  const { server, connect } = startAmqp({
    limits: { clientQueues: 20, sessionBytes: 150_000, queueBytesTotal: 60_000 },
  })
  const stream = server.broker.destinations.declare('$stream/s', streamDefaults, 'api').destination as MessageStream
  const steps: ((amqp: Topology, name: string) => unknown)[] = [
    (amqp, name) => amqp.queue(name).publish('', name, 'x'.repeat(5000)),
    (amqp, name) => void amqp.queue(name).bind(name, 'amq.topic', `key.${random(9)}`),
    (amqp, name) => void amqp.exchange(name),
    (amqp) => amqp.publish('', amqp.channel.call(methods.queueDeclare, { exclusive: true }).queue, 'x'),
    (_, name) => void (stream.group(name) ?? stream.placeGroup(name, 'latest', anonymous)),
  ]
  return Array.from({ length: 200 }, () => {
    const [client, name, step, stays] = [nameOf(random(40)), nameOf(random(40)), steps[random(5)]!, random(15) === 0]
    let connection: ReturnType<typeof connect> | undefined
    try {
      connection = connect({ clientProperties: { connection_name: client } })
      return JSON.stringify(step(new Topology(connection.channel()), name) ?? 'done')
    } catch (error) {
      if (!/limits\./.test(String(error))) throw error
      return 'refused'
    } finally {
      if (!stays) connection?.drop()
      server.advance(10)
    }
  })
}

test.for([1, 2].flatMap((seed) => [runMqtt, runAmqp].map((run) => [run.name, seed, run] as const)))(
  'renaming clients and queues changes no admission and no outcome (%s, seed %i)',
  ([, seed, run]) => {
    const expected = run(seed, letters)
    expect(expected).toContain('refused')
    expect(expected.filter((outcome) => outcome !== 'refused').length).toBeGreaterThan(50)
    for (const [naming, nameOf] of Object.entries(namings)) expect(run(seed, nameOf), naming).toEqual(expected)
  },
)
