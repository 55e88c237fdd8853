import type { BrokerServices } from '../clients/broker-services.ts'
import type { Channel } from '../coordination/port/channel.ts'
import type { Recovered } from '../store/port.ts'
import { transactionsAddress } from './address.ts'
import type { StreamRanges } from './creation/stream-ranges.ts'
import type { HostedDestination } from './hosted-destination.ts'
import { offsetAfterRestore, smallGapFor } from './log/gaps.ts'
import type { Directory } from './remote/directory.ts'
import type { Steps } from '../base/util/steps.ts'

type RestoreParts = Pick<BrokerServices, 'clock' | 'cluster' | 'store' | 'host'>

/** Time in which this node learns what the reachable nodes have. */
const learnMs = 2000

/**
 * A store from a backup or a replica may be older than what clients and other nodes have seen. So its streams continue after a gap, and
 * its queues and streams rank below those of other nodes until it is known that they have not moved since.
 * A failover needs the gap too, because a database can lose commits without a trace. The ranks stay as they are, because the failed
 * node may never be reachable again.
 */
export class RestoredDestinations {
  /** Set before the start. */
  marker: Recovered['restoreMarker'] = undefined
  readonly #parts: RestoreParts
  readonly #channel: Channel
  readonly #directory: Directory
  readonly #ranges: StreamRanges
  /** Since when each one has come first, with all nodes reachable. */
  readonly #firstSinceMs = new WeakMap<HostedDestination, number>()

  constructor(parts: RestoreParts, channel: Channel, directory: Directory, ranges: StreamRanges) {
    this.#parts = parts
    this.#channel = channel
    this.#directory = directory
    this.#ranges = ranges
  }

  /** Call it at each start, before a message is added. May wait for the disk. */
  *begin(all: Iterable<HostedDestination | undefined>): Steps<void> {
    const { marker } = this
    if (marker === undefined) return
    const { clock, cluster, store, host } = this.#parts
    const wallMs = clock.wall()
    const { replica } = marker
    const streamGap = marker.streamGap ?? (replica && smallGapFor(replica.ageMs))
    const offsetAfter = (end: number): number =>
      streamGap === undefined ? offsetAfterRestore(wallMs, end) : end + streamGap
    // In a failover, the other nodes know the ranges of the streams that the copy lacks.
    if (!replica?.isFailover) this.#ranges.floor = offsetAfter(this.#ranges.highestStart)
    const mayHaveMoved = !cluster.alone && !replica?.isFailover
    for (const hosted of all) {
      if (hosted === undefined) continue
      const { kind } = hosted.state.definition
      if (mayHaveMoved && kind !== 'buffer') hosted.advance('restore')
      const { address, logs, outputs } = hosted.destination
      if (!replica?.isFailover) outputs.restored(logs[0]!.end, wallMs)
      if (kind === 'stream' || (kind === 'buffer' && replica)) yield* skipOffsets(hosted, offsetAfter)
      if (address === transactionsAddress && !replica?.isFailover) hosted.update({ staleBefore: logs[0]!.end })
    }
    const waits = mayHaveMoved ? ', and serve Kafka clients once all nodes are reachable' : ''
    host.log.info(
      streamGap === undefined ? { offset: offsetAfter(0) } : { streamGap },
      `the data directory was restored: its streams continue at higher offsets${waits}`,
    )
    store.whenDurable(store.sync(), () => marker.remove())
  }

  /** Call it regularly while the cluster is ready. */
  confirm(hosted: HostedDestination, nowMs: number): void {
    if (!hosted.life.is('restored')) return
    if (!this.#channel.reachesAll() || this.#directory.isOutranked(hosted.destination.address, hosted))
      return void this.#firstSinceMs.delete(hosted)
    const sinceMs = this.#firstSinceMs.getOrInsert(hosted, nowMs)
    if (nowMs - sinceMs >= learnMs || this.#parts.cluster.alone) hosted.advance('confirm')
  }
}

/** May wait for the disk. */
function* skipOffsets(hosted: HostedDestination, offsetAfter: (end: number) => number): Steps<void> {
  const log = hosted.destination.logs[0]!
  const gap = [log.end, offsetAfter(log.end)] as const
  yield* log.closeTail()
  log.skipTo(gap[1])
  hosted.update({ gaps: [...log.gaps, gap] })
}
