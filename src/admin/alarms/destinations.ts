import type { AlarmNames } from '../api/status.ts'
import { keptUntilDeleted } from '../../destinations/address.ts'
import { unlimited } from '../../destinations/definition.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import type { NodeStatus } from '../../cluster/cluster.ts'
import type { Dispatcher } from '../../destinations/dispatch/dispatcher.ts'
import type { Member } from '../../destinations/dispatch/member.ts'
import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { StreamReader } from '../../destinations/stream/reader.ts'
import { isUnreachable } from '../cluster/control.ts'
import { type AlarmCause, clientNames, namesText, shortened } from './alarm.ts'
import { graceMs } from './node.ts'
import { Increases, Lasting, RecentEvents } from './recent.ts'
import type { AlarmRemedy, RemedyArguments } from './remedy.ts'
import { plural } from '../../base/util/quantities.ts'

const retentionRemedy: AlarmRemedy = ({ consumerGroup }) =>
  "start or speed up the reader, raise the stream's maxAge, maxMessages or maxBytes, or remove a consumer group that " +
  `nobody uses (godwit streams rm ${consumerGroup})`
const fullQueueRemedies = {
  ownLimit: () => "add consumers, or raise the queue's maxMessages and maxBytes",
  share: 'consume or delete its messages, or add disk space',
}
/** Reading frees no space in a stream. */
const fullStreamRemedies = {
  ownLimit: ({ stream }: RemedyArguments) =>
    `raise or remove the stream's maxBytes (godwit streams add ${stream} --unset max-bytes), or delete keys with tombstones`,
  share:
    'delete messages (godwit streams trim) or streams (godwit streams rm), set maxAge or maxBytes, or add disk space',
}

/** RabbitMQ closes the channel of a consumer after this time without an acknowledgement. */
const silentConsumerMs = 30 * 60_000
/** A consumer that holds so many messages and has never acknowledged one has probably forgotten to. */
const neverAcknowledged = { messages: 1000, ms: 30_000 } as const

/** Alarms for queues, streams and their consumers. */
export class DestinationAlarms {
  readonly #destinations: Destinations
  readonly #increases = new Increases()
  readonly #withoutNode = new Lasting(graceMs)
  readonly #uncopied = new Lasting(graceMs)
  readonly #overtaken = new RecentEvents((count) => ({
    alarm: 'overtaken',
    text: `retention has removed ${plural(count, 'message')} that other readers had not read`,
    remedy: retentionRemedy,
  }))

  constructor(destinations: Destinations) {
    this.#destinations = destinations
  }

  *problems(nowMs: number, nodes: readonly NodeStatus[]): Generator<AlarmCause> {
    for (const hosted of this.#destinations.hosted.values()) {
      const { address, queue, stream, buffer } = hosted
      // Buffers have the alarms of their outputs.
      if (hosted.isFull && !buffer) yield full(hosted)
      if (queue && hasOverdue(queue.dispatcher)) yield* stalled(queue.dispatcher, address, undefined)
      if (queue && queue.definition.ackSeconds >= unlimited)
        for (const member of queue.dispatcher.members.all)
          if (isSilent(member, nowMs)) yield silentConsumer(member, address)
      for (const reader of stream?.readers ?? []) {
        this.#countMissed(reader, address)
        if (hasOverdue(reader.dispatcher)) yield* stalled(reader.dispatcher, address, reader.group)
      }
    }
    yield* this.#uncopiedParts(nowMs)
    yield* this.#overtaken.problems(nowMs)
    yield* this.#configuredWithoutNode(nowMs, nodes)
  }

  *#uncopiedParts(nowMs: number): Generator<AlarmCause> {
    const { hosted, partitions } = this.#destinations
    const sources = [...hosted.values()]
      .filter(({ stream }) => stream?.isFetched)
      .flatMap((one) => (partitions.returned.awaitedBy(one).length > 0 ? one.destination.address : []))
    for (const source of this.#uncopied.of(sources, nowMs))
      for (const node of partitions.returned.awaitedBy(hosted.get(source)!))
        yield {
          alarm: 'no-node',
          names: { source, node },
          text: `node ${node} holds an earlier part of ${source}, which has not yet been copied for its Kafka consumers`,
          remedy: 'if the stream does not grow, start that node, or give this one more disk space or memory',
        }
  }

  #countMissed(reader: StreamReader, source: string): void {
    const missed = this.#increases.of(reader, reader.missed)
    if (missed === 0) return
    const who: AlarmNames = reader.group === undefined ? clientNames(reader.client) : { group: shortened(reader.group) }
    const names = { ...who, source }
    this.#overtaken.add(JSON.stringify(names), missed, (count) => ({
      alarm: 'overtaken',
      names,
      remedy: retentionRemedy,
      text: `retention has removed ${plural(count, 'message')} from ${source} that ${namesText(who)} had not read`,
    }))
  }

  *#configuredWithoutNode(nowMs: number, nodes: readonly NodeStatus[]): Generator<AlarmCause> {
    const { configured, hosted, directory } = this.#destinations
    const running = new Set(nodes.filter((one) => isRunning(one)).map(({ node }) => node))
    const missing = [...configured.keys()].filter(
      (address) => !hosted.has(address) && !running.has(directory.nodesOf(address)[0] ?? ''),
    )
    for (const source of this.#withoutNode.of(missing, nowMs)) {
      const [host] = directory.nodesOf(source)
      const node = host ?? configured.get(source)!.node
      const fate = this.#destinations.creation.isExpected(source, configured.get(source)!)
        ? 'are kept for it'
        : 'are refused'
      const where = node === undefined ? 'has no node' : `is configured for node ${node}, which has not created it`
      yield {
        alarm: 'no-node',
        names: { source, ...(node !== undefined && { node }) },
        text:
          host === undefined
            ? `${source} ${where}: its QoS 1 and 2 messages ${fate}`
            : `${source} is on node ${host}, which is unreachable: its consumers receive no messages`,
        remedy: 'start that node with the same definition, or correct the "node" key in the configuration and reload',
      }
    }
  }
}

function full({ destination, stream, shares: { usedUp }, state }: HostedDestination): AlarmCause {
  const { address: source, rejects } = destination
  const remedies = stream ? fullStreamRemedies : fullQueueRemedies
  const kind = stream ? 'stream' : 'queue'
  return {
    alarm: 'limit',
    reason: 'queue-full',
    names: { source },
    text: `${source} is full and is rejecting messages`,
    remedy: (values) => {
      const makeRoom = rejects || usedUp === undefined ? remedies.ownLimit(values) : `${usedUp}: ${remedies.share}`
      // One that was removed from the file has this origin too.
      return state.origin === 'api' ? `${makeRoom}; ${keptUntilDeleted(kind, values[kind])}` : makeRoom
    },
  }
}

function isRunning(node: NodeStatus): boolean {
  return node.state === 'alive' && !isUnreachable(node)
}

/** For a queue without a deadline, whose jobs may take minutes. */
function isSilent({ inFlight, sinceMs, isConcurrent, hasAcknowledged }: Member, nowMs: number): boolean {
  const hasForgotten = !hasAcknowledged && inFlight >= neverAcknowledged.messages
  return inFlight > 0 && !isConcurrent && nowMs - sinceMs >= (hasForgotten ? neverAcknowledged.ms : silentConsumerMs)
}

function silentConsumer({ request, inFlight }: Member, source: string): AlarmCause {
  const names = { ...clientNames(request.client), source }
  return {
    alarm: 'stalled',
    names,
    text: `${namesText(names)} holds ${plural(inFlight, 'message')} and has not acknowledged any`,
    remedy: ({ client }) =>
      `make the consumer set a prefetch and acknowledge each message, or disconnect it (godwit sessions kick ${client})`,
  }
}

/** Saves a generator for each of thousands of queues. */
function hasOverdue({ members }: Dispatcher): boolean {
  return members.all.some(({ state }) => state === 'overdue')
}

function* stalled({ members }: Dispatcher, source: string, group: string | undefined): Generator<AlarmCause> {
  for (const { state, request } of members.all) {
    if (state !== 'overdue') continue
    const names = { ...clientNames(request.client), ...(group !== undefined && { group: shortened(group) }), source }
    yield {
      alarm: 'stalled',
      names,
      text: `${namesText(names)} has not acknowledged a message in time, and has not responded since`,
      remedy: ({ client }) =>
        `restart the consumer or disconnect it (godwit sessions kick ${client}); if it needs more time, raise ackSeconds`,
    }
  }
}
