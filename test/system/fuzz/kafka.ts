// Sends odd and damaged Kafka requests to a broker in this process.
import { assert } from '../../../src/base/message/reason.ts'
import { streamDefaults } from '../../../src/destinations/definition.ts'
import { MessageStream } from '../../../src/destinations/stream/stream.ts'
import type { Api } from '../../../src/protocols/kafka/api.ts'
import { txnOffsetCommit } from '../../../src/protocols/kafka/groups/transaction-offsets.ts'
import { findCoordinator } from '../../../src/protocols/kafka/groups/membership.ts'
import { initProducerId } from '../../../src/protocols/kafka/tables/init-producer-id.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { addOffsetsToTxn, addPartitionsToTxn, endTxn } from '../../../src/protocols/kafka/transactions/apis.ts'
import { KafkaReader } from '../../../src/protocols/kafka/wire/bytes.ts'
import { encodeRequest, kafkaOf, KafkaTestClient } from '../../protocols/kafka/support/client.ts'
import { encodeBatch, produced, produceRequest } from '../../protocols/kafka/support/record-batches.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { SeededRandom } from '../../support/random.ts'

export interface KafkaOutcome {
  readonly frames: number
  /** `answered` and `closed` for damaged requests, and `KEY:CODE` for each error code that the steps of transactions get. */
  readonly outcomes: ReadonlySet<string>
  readonly fault: string | undefined
}

interface Producer {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
}

const roundsPerBroker = 250
const damagedPerRound = 4
const stepsPerRound = 8
const longestTransactionMs = 15 * 60_000
const [transactional, control] = [0x10, 0x20]

/** Invents what a table reads, so that each API gets valid requests without a generator of its own. */
class InventingReader extends KafkaReader {
  constructor(readonly random: SeededRandom) {
    super(Buffer.alloc(4))
  }

  override skip(bytes: number): number {
    const largest = 2 ** (8 * bytes - 1) - 1
    this.buffer.writeIntBE(this.random.pick([0, 0, 0, 1, 1, 2, -1, -1, -2, 10_000 % largest, largest]), 0, bytes)
    return 0
  }

  override length(): number {
    return this.random.pick([-1, 0, 1, 1, 1, 1, 2, 3])
  }

  override view(bytes: number): Buffer {
    return Buffer.alloc(bytes, this.random.pick(['a', 'a', 'a', 'a', 'b', '\0', '#', '/', 'a:1', 'a@b']))
  }
}

export function fuzzKafka(wantedFrames: number, seed: number): KafkaOutcome {
  const random = new SeededRandom(seed)
  const outcomes = new Set<string>()
  let frames = 0
  try {
    for (; frames < wantedFrames; frames += roundsPerBroker * (damagedPerRound + stepsPerRound))
      runBroker(random, outcomes)
    return { frames, outcomes, fault: undefined }
  } catch (error) {
    return { frames, outcomes, fault: (error as Error).stack }
  }
}

function runBroker(random: SeededRandom, outcomes: Set<string>): void {
  const server = new InProcessBroker()
  const { broker } = server
  const kafka = kafkaOf(broker)
  // Producers need different ids.
  broker.parts.host.random.below = (bound) => random.below(bound)
  for (const name of ['a', 'honest']) broker.destinations.declare(`$stream/${name}`, streamDefaults, 'api')
  const connect = (): KafkaTestClient => new KafkaTestClient(kafka, () => server.runTurns())
  const honest = connect()
  const honestProducer = initialise(honest, 'honest', 60_000)
  for (let round = 0; round < roundsPerBroker; round++) {
    const [odd, damaged] = [connect(), connect()]
    const producer = initialise(odd, random.pick(['a', 'b']), random.pick([1, 200, 60_000]))
    const answers = Array.from({ length: stepsPerRound }, () => {
      if (random.once(2)) server.runTurns()
      const [api, request] = transactionStep(random, producer)
      return { api, sent: odd.send(api, request, api.maxVersion - random.below(4)) }
    })
    const bytes = Buffer.concat(
      Array.from({ length: damagedPerRound }, () => damagedRequest(random, kafka.apis, producer)),
    )
    for (let at = 0; at < bytes.length;)
      damaged.connection.data(bytes.subarray(at, (at += 1 + random.below(bytes.length))))
    server.advance(100)
    for (const { api, sent } of answers) for (const code of errorCodes(sent)) outcomes.add(`${api.key}:${code}`)
    if (damaged.closed) outcomes.add('closed')
    if (damaged.received.length > 0) outcomes.add('answered')
    for (const client of [odd, damaged]) client.close()
    throwFailure(server)
    commitRecord(honest, honestProducer, round)
  }
  honest.close()
  server.suspend(longestTransactionMs)
  server.advance(3000)
  throwFailure(server)
  assert(broker.connections === 0 && broker.parts.turn.input.bytes === 0, 'all input is freed')
  assert(kafka.transactions.open().length === 0, 'each transaction ends')
  for (const { destination } of broker.destinations.hosted.values())
    if (destination instanceof MessageStream)
      assert(destination.transactions.open.length === 0, 'no partition stays open')
  broker.checkInvariants()
}

function throwFailure({ log }: InProcessBroker): void {
  const failure = log.splice(0).find(({ fields }) => 'err' in fields)
  if (failure) throw failure.fields['err']
}

function initialise(client: KafkaTestClient, transactionalId: string, timeoutMs: number): Producer {
  client.call(findCoordinator, { key: transactionalId, keyType: 1 }, 3)
  const { errorCode, producerId, producerEpoch } = client.call(initProducerId, { transactionalId, timeoutMs })
  assert(errorCode === 0, 'a new producer can take over each id')
  return { transactionalId, producerId: Number(producerId), producerEpoch }
}

function commitRecord(client: KafkaTestClient, producer: Producer, sequence: number): void {
  const answers = [
    client.call(addPartitionsToTxn, { ...producer, topics: [{ name: 'honest', partitions: [0] }] }),
    produced(client, batchOf(producer, sequence, transactional), 'honest'),
    client.call(endTxn, { ...producer, commits: true }),
  ]
  assert(errorCodes(answers).join() === '0,0,0', 'the honest producer commits')
}

function batchOf({ producerId, producerEpoch }: Producer, sequence: number, attributes: number): Buffer {
  return encodeBatch([{ value: 'x' }], { producer: producerId, epoch: producerEpoch, sequence, attributes })
}

/** A request of a known producer, in any order. Invented requests rarely have a valid producer id and epoch. */
function transactionStep(random: SeededRandom, known: Producer): readonly [Api, object] {
  const mostly = <T>(usual: T, ...others: T[]): T => (random.once(8) ? random.pick(others) : usual)
  const producerEpoch = known.producerEpoch + mostly(0, -1, 1)
  const producer = { ...known, producerId: mostly(known.producerId, -1, 0), producerEpoch }
  const [name, index, group] = [mostly('a', 'b', '#'), mostly(0, -1, 1), mostly('a', '', '/')]
  const batch = batchOf(producer, random.below(2), mostly(transactional, 0, control, transactional | control))
  const offset = { index, offset: mostly(1, -1, -2, 2 ** 53) }
  return mostly<readonly [Api, object]>(
    random.pick<readonly [Api, object]>([
      [addPartitionsToTxn, { ...producer, topics: [{ name, partitions: mostly([index], [], [0, 0]) }] }],
      [produce, produceRequest(batch, name, index)],
      [addOffsetsToTxn, { ...producer, group }],
      [txnOffsetCommit, { ...producer, group, topics: [{ name, partitions: mostly([offset], [], [offset, offset]) }] }],
      [endTxn, { ...producer, commits: random.once(2) }],
    ]),
    [initProducerId, { ...producer, timeoutMs: mostly(1000, 0, 2 ** 31 - 1) }],
  )
}

function damagedRequest(random: SeededRandom, apis: readonly Api[], producer: Producer): Buffer {
  const [api, request] = random.once(5) ? transactionStep(random, producer) : [random.pick(apis)]
  const reader = new InventingReader(random)
  reader.version = random.below(api.maxVersion + 1)
  const bytes = encodeRequest(api, request ?? (api.request.read(reader) as object), reader.version)
  while (random.once(4)) bytes[random.below(bytes.length)] = random.pick([0, 0x7f, 0x80, 0xff, random.below(256)])
  if (!random.once(10)) return bytes
  const size = random.below(bytes.length - 4)
  bytes.writeInt32BE(size)
  return bytes.subarray(0, 4 + size)
}

function errorCodes(answer: unknown): number[] {
  if (typeof answer !== 'object' || answer === null) return []
  return Object.entries(answer).flatMap(([name, value]) =>
    name === 'errorCode' ? (value as number) : errorCodes(value),
  )
}
