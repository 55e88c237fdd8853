import assert from 'node:assert/strict'
import { initProducerId } from '../../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { encodeBatch, produceRequest } from '../../protocols/kafka/support/record-batches.ts'
import { type Environment, SimulatedClient, type Steps, topic } from './client.ts'

interface Batch {
  readonly values: readonly string[]
  readonly records: Buffer
}

const maxInFlight = 5
const retriable: readonly number[] = [
  ErrorCode.notLeaderOrFollower,
  ErrorCode.notEnoughReplicas,
  ErrorCode.notEnoughReplicasAfterAppend,
  ErrorCode.unknownTopicOrPartition,
]

/** An idempotent producer. It repeats each batch until it is confirmed. */
export function* kafkaProducer(environment: Environment, name: string): Steps {
  const { random, history } = environment
  const client = new SimulatedClient(environment)
  let identity
  while (identity?.errorCode !== ErrorCode.none) identity = yield* client.call(client.anyNode, initProducerId, {})
  const [producer, epoch] = [Number(identity.producerId), identity.producerEpoch]
  const queues = Array.from({ length: history.partitions }, (_, index) => ({ index, next: 0, batches: [] as Batch[] }))
  while (!environment.isEnding || queues.some(({ batches }) => batches.length > 0)) {
    yield random.below(random.pick([10, 300]))
    const queue = random.pick(queues)
    const key = `${name}-${queue.index}`
    while (!environment.isEnding && queue.batches.length < maxInFlight && random.chance(0.6)) {
      const sequence = queue.next
      const values = Array.from({ length: 1 + random.below(4) }, () => `${key} ${queue.next++}`)
      const records = encodeBatch(
        values.map((value) => ({ key, value })),
        { producer, epoch, sequence },
      )
      queue.batches.push({ values, records })
    }
    yield* sendBatches(environment, client, queue.index, queue.batches)
  }
}

/** Sends all batches at once, and removes those that are confirmed. */
function* sendBatches({ history }: Environment, client: SimulatedClient, index: number, batches: Batch[]): Steps {
  const node = yield* client.leaderOf(index)
  const calls = batches.map(({ records }) => client.call(node, produce, produceRequest(records, topic, index)))
  for (const call of calls) {
    const result = (yield* call)?.topics[0]!.partitions[0]
    if (result === undefined || retriable.includes(result.errorCode)) return void client.leaders.delete(index)
    const { values } = batches.shift()!
    assert(result.errorCode === ErrorCode.none, `"${values[0]}" is refused by ${node}: ${JSON.stringify(result)}`)
    for (const [at, value] of values.entries()) {
      history.confirmed.add(value)
      history.stored(index, result.baseOffset + at, value)
    }
  }
}

/** It repeats nothing. Each connection has its own keys, because MQTT keeps no order between nodes. */
export function* mqttPublisher(
  environment: Environment<{ readonly confirmed: Set<string> }>,
  name: string,
  to?: string,
): Steps {
  const { cluster, random, history } = environment
  for (let connections = 0; !environment.isEnding; connections++) {
    yield 100
    const machine = random.pick([...cluster.machines.values()])
    if (!machine.isUp || !machine.ready) continue
    const { process } = machine
    const client = cluster.dial(machine.name, `${name}-${machine.name}${connections}`)
    const values = new Map<number | undefined, string>()
    client.onPacket = (packet) => {
      if (packet.cmd === 'puback' && (packet.reasonCode ?? 0) < 0x80)
        history.confirmed.add(values.get(packet.messageId)!)
    }
    while (!environment.isEnding && machine.process === process && client.state !== 'closed') {
      const key = `${client.id}-${random.below(6)}`
      const value = `${key} ${values.size}`
      values.set(client.publish(to ?? `t/${key}`, value), value)
      yield random.below(random.pick([5, 300]))
    }
  }
  // The last acknowledgements are still on their way.
  yield 2000
}
