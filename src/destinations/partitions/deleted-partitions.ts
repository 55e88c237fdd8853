import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Message } from '../../base/message/message.ts'
import type { Lsn } from '../../store/port.ts'
import { stepsPerRun } from '../../base/util/tasks.ts'
import { baseAddress, destinationKey, partitionIndex, partitionTopic } from '../address.ts'
import type { Destinations } from '../destinations.ts'
import type { HostedDestination } from '../hosted-destination.ts'
import { isRecord } from '../../payloads/formats/kafka-record.ts'
import type { LogEntry } from '../log/tail.ts'
import { stampOf, unwrap, wrap } from './envelope.ts'
import type { Layouts } from './layouts.ts'
import type { PartitionRoutes } from './routes.ts'

export interface DeletionParts extends Pick<BrokerServices, 'clock' | 'cluster' | 'store' | 'topics'> {
  readonly absentDestinations: { keep(key: string, message: Message): Lsn; changed(address: string): void }
  readonly partitionRoutes: PartitionRoutes
}

/** A node that hears of a deletion within this time has not missed it, and its clock may only be ahead. */
const spreadMs = 1000
/** Time in which this node learns whether there is a new queue or stream without partitions. */
const learnMs = 2000

/**
 * Removes the partitions of deleted queues and streams from this node. If it has missed the deletion, it has gone on accepting messages.
 * These messages go to the queue or stream that has the address now, which applies its filters: see `Partitions.isForDeleted`.
 */
export class DeletedPartitions {
  readonly #parts: DeletionParts
  readonly #destinations: Destinations
  readonly #layouts: Layouts
  /** When each one was found to have messages from after its deletion. */
  readonly #foundMs = new WeakMap<HostedDestination, number>()

  constructor(parts: DeletionParts, destinations: Destinations, layouts: Layouts) {
    this.#parts = parts
    this.#destinations = destinations
    this.#layouts = layouts
  }

  /** Call it after the routes have followed a change of a layout, and regularly. May wait for the disk. */
  remove(addresses: Iterable<string> = this.#destinations.hosted.keys()): void {
    for (const address of addresses) {
      const hosted = this.#destinations.hosted.get(address)
      if (hosted === undefined) continue
      const { definition, layoutRevision } = hosted.state
      if (definition.partitions === undefined || !this.#layouts.hasEnded(baseAddress(address), layoutRevision)) continue
      if (this.#passOn(hosted)) this.#destinations.delete(address)
    }
  }

  /**
   * Passes on a wrapped message for a deleted partition, if the queue or stream that has the address now has fewer partitions.
   * @param enters called before it is recorded
   * @returns undefined if it is not such a message
   */
  redirect(address: string, copy: Message, enters: () => void): Lsn | undefined {
    const base = baseAddress(address)
    const deletion = this.#layouts.deletionOf(base)
    if (deletion === 0 || partitionIndex(address) < (this.#layouts.get(base)?.count ?? 1)) return undefined
    const [known = 0, atMs = 0] = stampOf(copy).split(',').map(Number)
    if (known >= deletion || !this.#isCreatedAgain(base)) return undefined
    return this.#parts.store.atomically(() => {
      enters()
      return this.#keep(address, unwrap(copy, this.#parts.topics), atMs)
    })
  }

  /** False: it is not known yet whether another destination has the address. */
  #passOn(hosted: HostedDestination): boolean {
    const { clock, cluster } = this.#parts
    const { directory, moves, self } = this.#destinations
    const { address } = hosted.destination
    const base = baseAddress(address)
    // The other node of a move has the same messages.
    if (cluster.alone || hosted.life.is('departed')) return true
    if (!this.#foundMs.has(hosted)) {
      if (clock.wall() - this.#layouts.deletionOf(base) < spreadMs || this.#lateEntries(hosted).next().done) return true
      this.#foundMs.set(hosted, clock.now())
    }
    if (this.#layouts.get(base) === undefined) {
      // The destination cannot have been created again while this node had partition 0.
      if (address === base) return true
      const [host = self] = directory.nodesOf(base)
      if (clock.now() - this.#foundMs.get(hosted)! < learnMs || !cluster.ready || !moves.reaches(host)) return false
    }
    if (this.#isCreatedAgain(base)) this.#keepAll(hosted)
    return true
  }

  #isCreatedAgain(base: string): boolean {
    return this.#layouts.get(base) !== undefined || this.#destinations.directory.takesMessages(base)
  }

  /** A start after a crash continues with the first message that was not kept. */
  #keepAll(hosted: HostedDestination): void {
    const { address, logs } = hosted.destination
    const entries = this.#lateEntries(hosted)
    const passedOn = logs.map((_, at) => hosted.state.passedOn?.[at] ?? 0)
    for (let next = entries.next(); !next.done;)
      this.#parts.store.atomically(() => {
        for (let steps = 0; !next.done && steps < stepsPerRun; steps++, next = entries.next()) {
          const [log, { offset, atMs, message }] = next.value
          this.#keep(address, message, atMs)
          passedOn[log] = offset + 1
        }
        hosted.update({ passedOn: [...passedOn] })
      })
  }

  /** @param address of the deleted partition @param atMs when the message was accepted */
  #keep(address: string, message: Message, atMs: number): Lsn {
    const { absentDestinations, partitionRoutes, topics } = this.#parts
    const base = baseAddress(address)
    const route = this.#layouts.get(base) && partitionRoutes.of(base)
    // A Kafka producer has selected the partition itself.
    const selected = isRecord(message) ? route?.targets[partitionIndex(address)] : undefined
    const target = selected ?? route?.targetOf(message) ?? { address: base, topic: topics.named(partitionTopic(base)) }
    const copy = wrap(message, { ...target, base, stamp: () => `0,${atMs}` })
    copy.origin = { ...message.origin, partitioned: [base] }
    return absentDestinations.keep(destinationKey(target.address), copy)
  }

  /** The messages that have arrived after the deletion, each with the index of its log. */
  *#lateEntries({ destination, state }: HostedDestination): Generator<readonly [number, LogEntry], undefined> {
    const deletionMs = this.#layouts.deletionOf(baseAddress(destination.address))
    for (const [at, log] of destination.logs.entries()) {
      const first = Math.max(state.passedOn?.[at] ?? 0, log.offsetAt(deletionMs, 0, log.end))
      for (let offset = log.seek(first); offset < log.end; offset = log.seek(offset + 1)) {
        if (log.committed.hidden.has(offset) || destination.transactions?.isUndecided(offset)) continue
        const entry = log.read(offset, true)
        if (entry !== undefined) yield [at, entry]
      }
    }
  }
}
