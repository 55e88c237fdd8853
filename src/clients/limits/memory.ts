import type { Log, MemoryGauge } from '../../base/host.ts'
import { errorOf, Reason } from '../../base/message/reason.ts'
import type { TopicTable } from '../../base/message/topic.ts'
import type { SendTurn } from '../../mqtt/send-turn.ts'
import type { Ledger } from '../../sessions/ledger.ts'
import { guardedPart } from '../../sessions/memory-for-clients.ts'
import type { Client } from '../connections/client.ts'
import type { EventLog } from '../monitoring/events.ts'
import { noCapacity, remedies } from '../../base/message/remedies.ts'

/** Memory by purpose, in bytes. */
export interface HeldMemory {
  /** Messages in queues, in memory or on disk. */
  readonly queuedBytes: number
  readonly retainedBytes: number
  /** Bytes that sockets have not accepted yet. */
  readonly unsentBytes: number
  /** Incomplete packets, and packets of clients that are held. */
  readonly unreadBytes: number
  /** An estimate for sessions and subscriptions. */
  readonly sessionBytes: number
}

export interface MemoryParts {
  /** Undefined: memory is not measured or limited. */
  readonly gauge: MemoryGauge | undefined
  readonly turn: Pick<SendTurn, 'lowMemory' | 'input' | 'backlog'>
  readonly topics: Pick<TopicTable, 'clear'>
  readonly ledger: Ledger
  readonly events: Pick<EventLog, 'limitReached'>
  readonly log: Log
  readonly now: () => number
  readonly clients: () => Iterable<Client>
  readonly held: () => HeldMemory
}

type MemoryUse = ReturnType<MemoryGauge['read']>

/** Shares of the limit at which each step begins. A step ends `hysteresis` below. */
export const stepShares = [0, guardedPart, 0.8, 0.85, 0.9] as const
const hysteresis = 0.05
/** Up to here, clients can resume their sessions, which empties their queues. Their connections must not cause the third step. */
const resumingShare = 0.83
/** Free memory that the allocator keeps counts up to `slackShare` of the limit, and completely from `criticalShare` on. */
const slackShare = 0.1
const criticalShare = 0.95
/** Thousands of clients can begin large packets between two measurements, so incomplete packets have their own limit. */
const unfinishedShare = 0.125
/** For the QoS 0 messages that wait for congested clients. */
const backlogShare = 0.25
/** Garbage collection stops the process, so it may take only this share of the time. */
const collectingShare = 0.05
/** Clients notice a slower broker less than a refusal. */
const beforeRefusalShare = 0.25
/** V8 lets about this much of unused buffers pile up. They are collected earlier if that would reach the first step. */
const uncollectedBytes = 64 * 2 ** 20
/**
 * V8 does not know the limit, and its garbage would leave no space for a burst. So from `earlyShare` on, garbage is collected
 * whenever the memory in use has grown by `growthShare`.
 */
const earlyShare = 0.5
const growthShare = 0.1
/** Long-lived objects take this much more of the memory limit, because V8 keeps garbage between them. */
const garbageFactor = 1.25
/** A caller of `spareBytes` may ask for hours, so its collections get a smaller share of the time. */
const askingShare = 0.005
/** A held publisher may send one packet in so many ticks. */
const ticksPerPacket = 10
/** After so long without a step, the steps are logged again. */
const quietMs = 60_000

export const stepTexts = [
  '',
  'low memory: dropping QoS 0 messages for slow clients',
  'low memory: rejecting new clients, subscriptions and retained topics',
  'low memory: throttling publishers to one packet per second',
  'low memory: disconnecting the clients that use the most memory',
] as const

/**
 * Keeps the resident memory of the process below its limit.
 *
 *   0 ──75%──▶ 1 ──80%──▶ 2 ──85%──▶ 3 ──90%──▶ 4          `stepTexts` says what each step does
 *     ◀──70%──   ◀──75%──   ◀──80%──   ◀──85%──
 *
 * Garbage is collected before clients are disconnected, so that memory which is no longer used does not cost a connection.
 */
export class MemoryGuard {
  /** 0 to 4, see above. */
  step = 0
  /** Times that each step was reached. */
  readonly reached = [0, 0, 0, 0, 0]
  /** Disconnected and refused clients. */
  disconnected = 0
  refused = 0
  /** Garbage collections after which the memory was measured again. */
  collections = 0
  /** At the last measurement, the heap limit of V8 was nearer than the memory limit. */
  isHeapNearer = false
  readonly #parts: MemoryParts
  #lastShare = 0
  #limitBytes: number
  #slowed: Client[] = []
  #loggedStep = 0
  #quietSinceMs = -Infinity
  #collectAtMs = -Infinity
  /** Early collections have a pause of their own, so that they never prevent the collection before a step. */
  #collectEarlyAtMs = -Infinity
  #collectOnRequestAtMs = -Infinity
  #collectBeforeRefusalAtMs = -Infinity
  #garbageBytes = 0
  /** The least memory in use since the last collection. */
  #leastUsefulBytes = Infinity

  constructor(limitBytes: number, parts: MemoryParts) {
    this.#limitBytes = limitBytes
    this.#parts = parts
    this.setLimit(limitBytes)
    parts.turn.input.makeSpace = () => this.#freeInput()
  }

  /** New clients, subscriptions and retained topics are refused. */
  get refusesNew(): boolean {
    return this.step >= 2
  }

  /** Clients that resume a stored session are refused too. */
  get refusesKnown(): boolean {
    return this.#lastShare >= resumingShare
  }

  /** For a refusal because memory is short. */
  get remedy(): string {
    return this.isHeapNearer ? remedies.heap : remedies.memory
  }

  /** Publishers are slowed down. */
  get slowsPublishers(): boolean {
    return this.step >= 3
  }

  get limitBytes(): number {
    return this.#limitBytes
  }

  /** Undefined: it is not known. */
  get heapLimitBytes(): number | undefined {
    return this.#parts.gauge?.heapLimitBytes
  }

  /** The limit for a table of names that clients choose. It is in V8's heap, which is small also on a large machine. */
  get tableBytes(): number {
    return Math.min(this.#limitBytes / 8, 2 ** 30)
  }

  setLimit(limitBytes: number): void {
    this.#limitBytes = limitBytes
    this.#parts.turn.input.maxBytes = limitBytes * unfinishedShare
    this.#parts.turn.backlog.maxBytes = limitBytes * backlogShare
  }

  /**
   * The bytes of long-lived objects that fit before the first step begins; negative: it has begun.
   * @param wantedBytes if less is spare, garbage is collected first, unless that was done recently
   */
  spareBytes(wantedBytes = -Infinity): number {
    const { gauge, now } = this.#parts
    if (gauge === undefined) return Infinity
    if (this.#spareBytes(gauge) < wantedBytes && now() >= this.#collectOnRequestAtMs)
      this.#collectOnRequestAtMs = this.#collect(gauge, askingShare)
    return this.#spareBytes(gauge)
  }

  /** Whether the third step is reached, and a garbage collection does not end the second. The caller must then free memory. */
  isExhausted(): boolean {
    const { gauge } = this.#parts
    if (gauge === undefined || this.#share(gauge.read()) < stepShares[3]) return false
    this.#collectAtMs = this.#collect(gauge)
    return this.#share(gauge.read()) >= stepShares[2]
  }

  /** Refuses a new client with 0x89: it may try again. */
  refuse(client: Client): void {
    this.refused++
    this.#parts.ledger.refusal(Reason.serverBusy)
    client.close(Reason.serverBusy, 'the broker is low on memory', { remedy: this.remedy })
  }

  /** Holds a client that has published for up to `ticksPerPacket` ticks. */
  slow(client: Client): void {
    client.hold()
    this.#slowed.push(client)
  }

  /** Large messages were sent or received. Their buffers can fill a small limit between two ticks. */
  countGarbage(bytes: number): void {
    const { gauge } = this.#parts
    this.#garbageBytes += bytes
    if (gauge === undefined || this.#garbageBytes < this.#limitBytes / 8) return
    this.#garbageBytes = 0
    if (gauge.read().residentBytes + uncollectedBytes >= stepShares[1] * this.#limitBytes) gauge.collect()
  }

  tick(): void {
    const { gauge } = this.#parts
    if (gauge === undefined) return
    const use = gauge.read()
    let share = this.#share(use)
    this.isHeapNearer = share > 0 && share === use.heapShare
    if (share >= stepShares[1]) {
      const collects = this.#parts.now() >= this.#collectAtMs
      if (collects) {
        this.#collectAtMs = this.#collect(gauge)
        share = this.#share(gauge.read())
      }
      // Garbage from the pause after a collection must not cause refusals.
      if (!this.refusesNew && share >= stepShares[2] && this.#parts.now() >= this.#collectBeforeRefusalAtMs) {
        this.#collectBeforeRefusalAtMs = this.#collect(gauge, beforeRefusalShare)
        share = this.#share(gauge.read())
      }
      this.#enter(stepOf(share, this.step))
      if (this.step === 4 && collects) this.#disconnectLargest((share - stepShares[3]) * this.#limitBytes)
    } else {
      this.#collectEarly(gauge, use)
      if (this.step > 0) this.#enter(stepOf(share, this.step))
    }
    this.#lastShare = share
    const count = this.slowsPublishers ? Math.ceil(this.#slowed.length / ticksPerPacket) : this.#slowed.length
    if (count > 0) for (const client of this.#slowed.splice(0, count)) client.release()
  }

  /** The used share of the limit, or of V8's heap limit if that is larger: both would end the process. */
  #share({ residentBytes, usefulBytes, heapShare }: MemoryUse): number {
    const resident = residentBytes / this.#limitBytes
    const useful = usefulBytes / this.#limitBytes + slackShare
    return Math.max(heapShare, resident >= criticalShare ? resident : Math.min(resident, useful))
  }

  #spareBytes(gauge: MemoryGauge): number {
    const use = gauge.read()
    const inLimit = ((stepShares[1] - this.#share({ ...use, heapShare: 0 })) * this.#limitBytes) / garbageFactor
    const { heapLimitBytes } = gauge
    return heapLimitBytes ? Math.min(inLimit, (stepShares[1] - use.heapShare) * heapLimitBytes) : inLimit
  }

  #collectEarly(gauge: MemoryGauge, { residentBytes, usefulBytes }: MemoryUse): void {
    this.#leastUsefulBytes = Math.min(this.#leastUsefulBytes, usefulBytes)
    const hasGrown = usefulBytes - this.#leastUsefulBytes >= growthShare * this.#limitBytes
    // With a large limit, V8 collects early enough, and a forced collection would hold the clients for long.
    const isNear = residentBytes + uncollectedBytes >= stepShares[1] * this.#limitBytes
    if (!hasGrown || !isNear || residentBytes < earlyShare * this.#limitBytes) return
    if (this.#parts.now() >= this.#collectEarlyAtMs) this.#collectEarlyAtMs = this.#collect(gauge)
  }

  /** @returns the earliest time for the next collection */
  #collect(gauge: MemoryGauge, timeShare = collectingShare): number {
    const beganMs = this.#parts.now()
    const isShort = this.#share(gauge.read()) >= stepShares[1]
    if (isShort) this.#parts.topics.clear()
    gauge.collect(isShort)
    this.collections++
    this.#leastUsefulBytes = Infinity
    const endedMs = this.#parts.now()
    return endedMs + Math.max(250, (endedMs - beganMs) / timeShare)
  }

  #enter(step: number): void {
    const { log, turn, now, held } = this.#parts
    if (step === this.step) return
    for (let reached = this.step + 1; reached <= step; reached++) this.reached[reached]!++
    const before = this.step
    this.step = step
    turn.lowMemory = step >= 1
    if (step === 0) {
      this.#quietSinceMs = now()
      return log.info({ disconnected: this.disconnected, refused: this.refused }, 'memory use is back to normal')
    }
    if (before === 0 && now() - this.#quietSinceMs > quietMs) this.#loggedStep = 0
    if (step <= this.#loggedStep) return
    this.#loggedStep = step
    this.#parts.events.limitReached(`memory.limitBytes: ${stepTexts[step]!}`)
    log.warn({ limitBytes: this.#limitBytes, ...held() }, stepTexts[step]!)
  }

  /** Closes the largest holders of the largest users of the largest tenants. It visits all clients, so it frees a tenth more. */
  #freeInput(): void {
    const { input } = this.#parts.turn
    const holders: Holder[] = []
    for (const client of this.#parts.clients()) if (client.inputBytes) holders.push({ client, rank: client.inputBytes })
    holders.sort((a, b) => a.rank - b.rank)
    rankWithin(holders, ({ session }) => session?.owner)
    rankWithin(holders, ({ session }) => session?.tenant ?? session?.owner)
    const error = errorOf(
      noCapacity('incomplete packets and topic aliases use too much memory', remedies.memory),
      'MQTT-4.13.2-1',
    )
    while (holders.length > 0 && input.bytes > 0.9 * input.maxBytes) holders.pop()!.client.fail(error)
  }

  /** Disconnects the clients that need the most memory, until they have freed `bytes`. */
  #disconnectLargest(bytes: number): void {
    const { clients, ledger } = this.#parts
    const holders: { readonly client: Client; readonly heldBytes: number }[] = []
    for (const client of clients())
      if (client.heldBytes >= minDisconnectBytes && !client.listener.isProgram)
        holders.push({ client, heldBytes: client.heldBytes })
    holders.sort((a, b) => b.heldBytes - a.heldBytes)
    let left = bytes
    for (const { client, heldBytes } of holders) {
      if (left <= 0) return
      left -= heldBytes
      this.disconnected++
      ledger.refusal(Reason.quotaExceeded)
      client.close(Reason.quotaExceeded, 'the broker is low on memory, and this client is using a large part of it', {
        remedy: this.remedy,
      })
      // Also frees the unsent bytes, which the client would not read.
      client.destroy()
    }
  }
}

const minDisconnectBytes = 64 * 1024

interface Holder {
  readonly client: Client
  rank: number
}

/** Sorts by the bytes of each holder together with those before it in its group. So the last one is always of the largest group. */
function rankWithin(holders: Holder[], groupOf: (client: Client) => unknown): void {
  const sums = new Map<unknown, number>()
  for (const holder of holders) {
    const group = groupOf(holder.client)
    holder.rank = (sums.get(group) ?? 0) + holder.client.inputBytes!
    sums.set(group, holder.rank)
  }
  holders.sort((a, b) => a.rank - b.rank)
}

function stepOf(share: number, current: number): number {
  let step = 0
  for (let at = 1; at < stepShares.length; at++)
    if (share >= stepShares[at]! - (at <= current ? hysteresis : 0)) step = at
  return step
}
