import { expect, test, vi } from 'vitest'
import { offsetOfLast, positions } from '../../../../src/admin/destinations/positions.ts'
import { groupSummaryOf } from '../../../../src/admin/destinations/stats.ts'
import { anonymous } from '../../../../src/base/quotas/quotas.ts'
import type { StreamDefinition } from '../../../../src/destinations/definition.ts'
import type { MessageStream } from '../../../../src/destinations/stream/stream.ts'
import type { TransactionOutcome } from '../../../../src/destinations/stream/transactions.ts'
import { methods } from '../../../../src/protocols/amqp/wire/methods.ts'
import { fetch } from '../../../../src/protocols/kafka/records/fetch.ts'
import { listOffsets } from '../../../../src/protocols/kafka/records/list-offsets.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import { DestinationCluster, earliest, stream } from '../../../destinations/destination-cluster.ts'
import { numbers } from '../../../destinations/kit.ts'
import { bufferDefinition, SimulatedOutputs } from '../../../sim/outputs.ts'
import { sizes } from '../../../store/golden/make-state.ts'
import { SeededRandom } from '../../../support/random.ts'
import { connectTo, tableOf } from '../../amqp/support/client.ts'
import { kafkaOf, KafkaTestClient } from '../support/client.ts'
import { decodeBatch, encodeBatch, produced } from '../support/record-batches.ts'

const [uncommitted, committed] = [0, 1]

/** One partition, for which the test is the coordinator. */
class Partition {
  readonly outputs = new SimulatedOutputs([bufferDefinition('table', { filters: [], stream: 's' })])
  readonly cluster: DestinationCluster
  readonly #sequences = new Map<number, number>()

  constructor(settings: Partial<StreamDefinition> = {}, nodes = 'a') {
    this.cluster = new DestinationCluster(nodes, {
      keeps: { ...sizes, reserveBytes: 200_000 },
      withBroker: (broker, machine) => {
        // The real coordinator does not know these transactions, and would abort them.
        vi.spyOn(kafkaOf(broker).transactions.participants, 'tick').mockReturnValue()
        this.outputs.attach(broker, machine)
      },
    })
    this.cluster.configure(stream, { filter: undefined, node: 'a', ...settings })
  }

  get machine() {
    return this.cluster.machine(this.cluster.hostsOf(stream)[0]!)
  }

  get stream(): MessageStream {
    return this.cluster.destination(stream) as MessageStream
  }

  get client(): KafkaTestClient {
    return new KafkaTestClient(kafkaOf(this.machine.broker), (done) => this.cluster.until(done))
  }

  join(producer: number, number = 0, owner = anonymous): string | undefined {
    const transaction = { owner, producer: String(producer), epoch: 0, number, id: 'id', timeoutMs: 60_000 }
    return this.stream.transactions.join(transaction)?.refusal
  }

  end(producer: number, outcome: TransactionOutcome, number = 0, runMs = 200): void {
    this.stream.transactions.end({ owner: anonymous, producer: String(producer), epoch: 0, number }, outcome)
    const { store } = this.machine.broker.parts
    store.requestSync(store.sync())
    if (runMs > 0) this.cluster.run(runMs)
  }

  /** The first character of a value is its key. @param producer -1: outside a transaction */
  write(producer: number, values: readonly string[], attributes = producer < 0 ? 0 : 16) {
    const sequence = this.#sequences.get(producer) ?? 0
    const records = values.map((value) => ({ key: value[0]!, value, timestamp: 5 }))
    const answer = produced(this.client, encodeBatch(records, { producer, sequence, attributes }))
    if (answer.errorCode === ErrorCode.none) this.#sequences.set(producer, sequence + values.length)
    return answer
  }

  transact(producer: number, values: readonly string[], outcome?: TransactionOutcome): void {
    this.join(producer)
    expect(this.write(producer, values).errorCode).toBe(ErrorCode.none)
    if (outcome) this.end(producer, outcome)
  }

  /** The values up to the end of the isolation level. A marker is `(commit PRODUCER)` or `(abort PRODUCER)`. */
  read(isolationLevel: number, offset = 0, maxBytes = 2 ** 20): string[] {
    const { client } = this
    const values: string[] = []
    for (;;) {
      const topics = [{ name: 's', partitions: [{ index: 0, offset, maxBytes }] }]
      const answer = client.call(fetch, { isolationLevel, topics }, 12).topics[0]!.partitions[0]!
      let rest = Buffer.from(answer.records)
      if (rest.length === 0) {
        expect(offset).toBe(isolationLevel === committed ? answer.lastStableOffset : answer.highWatermark)
        return values
      }
      while (rest.length > 0) {
        const batch = rest.subarray(0, 12 + rest.readInt32BE(8))
        const { records, next } = decodeBatch(batch)
        for (const { key, value } of records) {
          const marker = `(${key === '\0\0\0\x01' ? 'commit' : 'abort'} ${batch.readBigInt64BE(43)})`
          values.push(batch.readInt16BE(21) === 48 ? marker : value!)
        }
        offset = next!
        rest = rest.subarray(batch.length)
      }
    }
  }

  /** The answers of ListOffsets with read_committed and read_uncommitted. */
  offsets(timestamp = -1): number[] {
    const topics = [{ name: 's', partitions: [{ index: 0, timestamp }] }]
    return [committed, uncommitted].map(
      (isolationLevel) => this.client.call(listOffsets, { isolationLevel, topics }).topics[0]!.partitions[0]!.offset,
    )
  }

  peek(newest: boolean, first = 0): string[] {
    return Array.from(positions(this.stream.logs, { first, end: Infinity, newest }, undefined), ({ log, offset }) =>
      Buffer.from(log.read(offset, true)!.message.payload()).toString(),
    )
  }
}

test.for([1, 2])('all readers agree with a model through power losses and moves, seed %i', (seed) => {
  const random = new SeededRandom(seed)
  const partition = new Partition({}, 'ab')
  const { cluster } = partition
  const model: { value: string; state: number | 'commit' | 'abort' | 'marker' }[] = []
  const ended = [0, 0, 0]
  for (let step = 1; step <= 60; step++) {
    cluster.withSmallTail(stream)
    const producer = random.below(4) - 1
    const open = model.filter(({ state }) => state === producer)
    if (open.length > 0 && random.once(2)) {
      const outcome = random.once(2) ? 'commit' : 'abort'
      partition.end(producer, outcome, ended[producer]!++)
      for (const record of open) record.state = outcome
      model.push({ value: `(${outcome} ${producer})`, state: 'marker' })
    } else {
      const values = numbers(model.length, model.length + 1 + random.below(5))
      if (producer >= 0) partition.join(producer, ended[producer])
      expect(partition.write(producer, values).baseOffset).toBe(model.length)
      for (const value of values) model.push({ value, state: producer < 0 ? 'commit' : producer })
    }
    if (step % 15 !== 0) continue
    if (step % 30 === 0) cluster.powerCycle(partition.machine.name)
    else cluster.configure(stream, { filter: undefined, node: step === 15 ? 'b' : 'a' })
    expect(cluster.hostsOf(stream)).toEqual([step <= 30 ? 'b' : 'a'])
    const held = model.findIndex(({ state }) => typeof state === 'number')
    const stable = held < 0 ? model : model.slice(0, held)
    const wanted = stable.flatMap(({ value, state }) => (state === 'commit' ? value : []))
    expect(partition.offsets()).toEqual([stable.length, model.length])
    for (const maxBytes of [1, 200, 2 ** 20]) {
      expect(partition.read(uncommitted, 0, maxBytes)).toEqual(model.map(({ value }) => value))
      expect(partition.read(committed, 0, maxBytes).filter((value) => value[0] !== '(')).toEqual(wanted)
    }
    expect([partition.peek(false), partition.peek(true).reverse()]).toEqual([wanted, wanted])
    for (const last of [1, 7, 1000])
      expect(partition.peek(false, offsetOfLast(partition.stream.log, last))).toEqual(wanted.slice(-last))
    cluster.run(2000)
    expect(partition.outputs.table('table').texts).toEqual(wanted)
  }
})

test('MQTT and AMQP readers and outputs get only committed records, and end without lag', () => {
  const partition = new Partition()
  const { cluster } = partition
  const group = cluster.consume('a', `$share/g/${stream}`, earliest)
  const channel = connectTo(cluster, 'a').channel()
  channel.call(methods.basicQos, { prefetchCount: 100 })
  channel.call(methods.basicConsume, { queue: 's', arguments: tableOf({ 'x-stream-offset': 'first' }) })
  const readers = [group, channel, partition.outputs.table('table')]
  partition.transact(1, ['yes'])
  partition.transact(2, ['no'])
  expect(cluster.send('a', ['plain'], undefined, stream)).toEqual([0])
  readers.push(cluster.consume('a', stream))
  expect(readers.flatMap(({ texts }) => texts)).toEqual([])
  expect(partition.offsets(5)).toEqual([-1, 0])
  partition.end(1, 'commit')
  cluster.withSmallTail(stream)
  partition.end(2, 'abort')
  // With QoS 0, the messages of a segment are sent in one piece.
  const unconfirmed = cluster.client('a', 'qos0')
  unconfirmed.subscribe(stream, 0, earliest.with)
  partition.transact(3, ['no'], 'abort')
  cluster.run(2000)
  for (const { texts } of [...readers, unconfirmed]) expect(texts).toEqual(['yes', 'plain'])
  expect(partition.read(committed)).toEqual(['yes', 'plain', '(abort 3)'])
  expect(groupSummaryOf(partition.stream, partition.stream.group('g')!)).toMatchObject({ offset: 7, lag: 0 })
  expect(partition.stream.outputs.of('table').offset).toBe(7)
})

test('readers wait until the marker is durable', () => {
  const partition = new Partition()
  partition.transact(1, ['a'])
  partition.end(1, 'commit', 0, 0)
  partition.stream.readable()
  expect(partition.stream.log.committed.stableEnd).toBe(0)
  expect(partition.offsets()).toEqual([2, 2])
})

test('late and repeated joins, batches and ends change nothing, also after a start', () => {
  const partition = new Partition()
  partition.transact(1, ['a'], 'commit')
  partition.end(2, 'fence')
  partition.cluster.powerCycle('a')
  expect([partition.join(1), partition.join(2), partition.join(3, 0, 'other')]).toEqual(['ended', 'ended', undefined])
  const errors = [1, 2, 3].map((producer) => partition.write(producer, ['late']).errorCode)
  expect(errors).toEqual([ErrorCode.invalidTxnState, ErrorCode.invalidProducerEpoch, ErrorCode.invalidTxnState])
  partition.end(1, 'abort')
  partition.join(1, 1)
  partition.write(1, ['b'])
  expect(partition.write(1, ['outside'], 0).errorCode).toBe(ErrorCode.invalidTxnState)
  partition.join(1, 1)
  partition.end(1, 'commit', 0)
  expect([partition.read(uncommitted), partition.offsets()]).toEqual([
    ['a', '(commit 1)', 'b'],
    [2, 3],
  ])
})

test('a later transaction does not commit the open records of a backup', () => {
  const partition = new Partition()
  partition.transact(1, ['aborted'], 'abort')
  partition.transact(2, ['open'])
  const restore = partition.machine.backUp()
  partition.cluster.run(5000)
  restore()
  partition.cluster.restart('a')
  partition.cluster.run(8000)
  partition.write(-1, ['plain'])
  expect(partition.peek(false)).toEqual([])
  partition.end(2, 'commit', 1)
  expect(partition.read(committed)).toEqual(['plain', '(abort 2)'])
})

test('a stream that takes MQTT topics refuses transactional records, and holds no device back', () => {
  const partition = new Partition({ filter: 't/#' })
  partition.join(1)
  const { errorCode, errorMessage } = partition.write(1, ['a'])
  expect([errorCode, errorMessage]).toEqual([ErrorCode.invalidRecord, expect.stringContaining('captures MQTT topics')])
  partition.cluster.send('a', ['device'])
  expect(partition.read(committed)).toEqual(['device'])
  partition.end(1, 'abort')
  expect(partition.offsets()).toEqual([1, 1])
})

test.for(['disk', 'share'])('a transaction ends although the %s is full', (full) => {
  const partition = new Partition()
  partition.transact(1, ['a'])
  const { disk, broker } = partition.machine
  if (full === 'disk') {
    disk.capacity = 0
    disk.capacity = 100_000 - disk.freeBytes()
    partition.cluster.until(() => broker.parts.store.full)
  } else for (const quota of broker.parts.sessions.quotas.all) quota.take(stream, 2 * quota.limit)
  expect([partition.write(1, ['b']).errorCode, partition.join(2)]).toEqual([ErrorCode.notEnoughReplicas, 'full'])
  partition.end(1, 'commit')
  expect(partition.stream.log.committed.stableEnd).toBe(2)
  partition.cluster.powerCycle('a')
  expect(partition.read(committed)).toEqual(['a', '(commit 1)'])
})

test('an open or aborted record replaces no value of a compacted stream, which keeps one marker', () => {
  const partition = new Partition({ compact: true, compactAfterSeconds: 0 })
  partition.transact(1, ['a1', 'b1'], 'commit')
  partition.transact(2, new Array<string>(5000).fill('a2'))
  partition.transact(3, ['b3'], 'commit')
  expect(partition.read(committed)).toEqual(['a1', 'b1', '(commit 1)'])
  partition.end(2, 'abort')
  partition.cluster.powerCycle('a')
  expect(partition.read(uncommitted)).toEqual(['a1', 'b3', '(abort 2)'])
  expect(partition.stream.context.tables.offsetPages.size).toBe(1)
})

test('retention removes open records, and the stable end stays within the partition', () => {
  const partition = new Partition({ maxMessages: 2 })
  partition.transact(1, ['a', 'b', 'c', 'd'])
  partition.cluster.run(500)
  expect([partition.offsets(), partition.read(committed, 2)]).toEqual([[2, 4], []])
  partition.end(1, 'abort')
  expect(partition.read(committed, 3)).toEqual(['(abort 1)'])
})

test('ended transactions are forgotten, and a deletion frees the rest', () => {
  const partition = new Partition()
  partition.transact(1, ['a'], 'abort')
  partition.transact(2, ['b'])
  const { transactions, context } = partition.stream
  const { parts, destinations } = partition.machine.broker
  const rows = () => [context.tables.transactions.size, context.tables.offsetPages.size]
  transactions.tick(parts.now() + 3_600_000, 0)
  expect([rows(), transactions.open]).toMatchObject([[1, 2], [{ producer: '2', first: 2 }]])
  const before = parts.sessions.sessionQuota.of(anonymous)
  destinations.hosted.get(stream)!.delete()
  expect(rows()).toEqual([0, 0])
  expect(parts.sessions.sessionQuota.of(anonymous)).toBeLessThan(before - 4000)
})

test('only the committed records of a returned part are copied', () => {
  const partition = new Partition({ node: undefined }, 'ab')
  const { cluster } = partition
  partition.transact(1, ['no'], 'abort')
  partition.transact(2, ['yes'], 'commit')
  partition.transact(3, ['open'])
  const lost = partition.machine.name
  const host = cluster.machine(lost === 'a' ? 'b' : 'a')
  cluster.crash(lost)
  cluster.run(10_000)
  host.process.enter(() => host.cluster.evict(lost))
  cluster.run(10_000)
  cluster.restart(lost)
  cluster.run(15_000)
  vi.spyOn(cluster, 'hostsOf').mockReturnValue([host.name])
  expect(partition.read(uncommitted)).toEqual(['yes'])
})
