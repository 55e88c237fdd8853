import { remedies } from '../../base/message/remedies.ts'
import { ownerText, type Quota } from '../../base/quotas/quotas.ts'
import { inSlices } from '../../base/util/steps.ts'
import { type AlarmCause, shortened } from './alarm.ts'
import { largestClients } from './largest-clients.ts'
import { Increases, RecentEvents } from './recent.ts'
import type { AdminServices } from '../services.ts'
import { bytesText, plural } from '../../base/util/quantities.ts'

type LimitServices = Pick<AdminServices, 'clock' | 'sessions' | 'ledger' | 'retained' | 'cluster' | 'destinations'>

/** With the default share, one user of a tenant is refused at 81% of a limit. */
const nearlyFull = 0.75
const diskKey = 'limits.sourceDiskPercent'
/** Earlier than for other limits, because more disk space takes longer to get. */
const diskFilling = 0.5
/** Finding the largest clients of a quota visits all of them, so the result is used for this time. */
const clientsMs = 30_000
/** A search with more steps, of 64 clients each, continues in slices, and its result is used for longer. */
const stepsAtOnce = 256
const manyClientsMs = 300_000
const limitRemedy = 'raise the limit in the configuration and reload, or remove what its users no longer need'
const separateUserRemedy = `${limitRemedy}; run a leaking application as a separate user, so that it exhausts only its own fair-share quota`

interface LargestClients {
  /** Undefined: there are none, or the search still runs. */
  text: string | undefined
  readonly untilMs: number
}

/** Alarms for the limits that clients share. */
export class LimitAlarms {
  readonly #services: LimitServices
  readonly #increases = new Increases()
  readonly #clients = new Map<Quota, LargestClients>()
  readonly #refusals = new RecentEvents((count) => ({
    alarm: 'limit',
    text: `other users reached limits ${plural(count, 'time')}, so requests were rejected`,
    remedy: limitRemedy,
  }))

  constructor(services: LimitServices) {
    this.#services = services
  }

  *problems(nowMs: number): Generator<AlarmCause> {
    const { sessions, ledger, retained, cluster } = this.#services
    const { store } = sessions
    for (const [quota, { untilMs }] of this.#clients) if (nowMs >= untilMs) this.#clients.delete(quota)
    for (const quota of sessions.quotas.all) {
      this.#countRefusals(quota)
      const { key, used, limit } = quota
      if (used === 0 || used < limit * (key === diskKey ? diskFilling : nearlyFull)) continue
      const percent = limit > 0 ? Math.floor((100 * used) / limit) : 100
      yield key === diskKey ? this.#diskFilling(percent) : nearlyReached(quota, percent, this.#clientsText(quota))
    }
    yield* this.#roomForDevices()
    // A refusal replaces the alarm for the same limit and owner that is only nearly reached.
    this.#refusals.add('retained', this.#increases.of(ledger, ledger.notRetained), (count) => ({
      alarm: 'limit',
      reason: 'retained-full',
      text: `${plural(count, 'message')} not retained, because a limit was reached, so their topics have no value`,
      remedy: store.full
        ? remedies.diskFull
        : 'raise the limit shown by godwit events --type limit, or delete retained messages (godwit retained rm)',
    }))
    this.#refusals.add('abandoned', this.#increases.of(sessions.abandoned, ledger.abandonedSessions), (count) => ({
      alarm: 'limit',
      reason: 'sessions-removed',
      text: `${plural(count, 'abandoned session')} removed, because a limit was reached`,
      remedy: 'raise the limit shown by godwit events --type session-removed, or fix the clients that abandon sessions',
    }))
    const dropped = this.#increases.of(retained, retained.droppedTombstones)
    this.#refusals.add('tombstones', cluster.retained.hasAllOf(0) ? 0 : dropped, (count) => ({
      alarm: 'limit',
      reason: 'tombstones-full',
      text: `${plural(count, 'deletion')} of retained messages forgotten, so a node that was offline can bring the messages back`,
      remedy: 'start or evict the missing node, then check the retained messages (godwit retained ls)',
    }))
    yield* this.#refusals.problems(nowMs)
  }

  /** Each node of a cluster warns of its own room, and reports the clients that it has refused for any node. */
  *#roomForDevices(): Generator<AlarmCause> {
    const { clusterRoom } = this.#services.sessions
    this.#refusals.add('cluster', this.#increases.of(clusterRoom, clusterRoom.refused), (count) => ({
      alarm: 'limit',
      reason: 'cluster-full',
      text: `new sessions, subscriptions or retained topics were rejected ${plural(count, 'time')}, because ${clusterRoom.lastRefusal}`,
      remedy: 'raise that limit on the named node, or delete the devices that are no longer needed',
    }))
    const fill = this.#services.cluster.capacity?.fill
    if (fill === undefined || fill.part < nearlyFull) return
    yield {
      alarm: 'limit',
      reason: 'cluster-filling',
      text: `the cluster's devices use ${Math.floor(100 * fill.part)}% of the memory that this node allows for them`,
      remedy: `raise ${fill.key} on this node, or delete the devices that are no longer needed; godwit cluster status shows how many more fit`,
    }
  }

  #countRefusals(quota: Quota): void {
    const { key, refused, lastRefused } = quota
    const more = this.#increases.of(quota, refused)
    if (more === 0) return
    const owner = shortened(ownerText(lastRefused!))
    this.#refusals.add(`${key} ${owner}`, more, (count) => ({
      alarm: 'limit',
      reason: key,
      names: { owner },
      remedy: separateUserRemedy,
      text: `${owner} reached ${key} or a fair-share quota of it ${plural(count, 'time')}, so requests were rejected${this.#clientsText(quota)}`,
    }))
  }

  /** The end of an alarm's text, which names the largest clients if there are any. */
  #clientsText(quota: Quota): string {
    const known = this.#clients.getOrInsertComputed(quota, () => this.#findClients(quota))
    return known.text === undefined ? '' : `; ${known.text}`
  }

  #findClients(quota: Quota): LargestClients {
    const { clock } = this.#services
    const search = largestClients(quota)
    for (let step = 0; step < stepsAtOnce; step++) {
      const { done, value } = search.next()
      if (done) return { text: value, untilMs: clock.now() + clientsMs }
    }
    const found: LargestClients = { text: undefined, untilMs: clock.now() + manyClientsMs }
    void inSlices(search, clock).then((text) => (found.text = text))
    return found
  }

  #diskFilling(percent: number): AlarmCause {
    let largest = { address: '', bytes: -1 }
    for (const { destination } of this.#services.destinations.hosted.values())
      if (destination.bytes > largest.bytes) largest = destination
    const { address: source, bytes } = largest
    const size = bytesText(bytes)
    return {
      alarm: 'disk-filling',
      reason: diskKey,
      names: { source },
      text: `queues and streams use ${percent}% of their allowed disk space; the largest is ${source} with ${size}`,
      remedy: "set its maxBytes or a stream's maxAge, consume or delete its messages, or enlarge the volume",
    }
  }
}

function nearlyReached(quota: Quota, percent: number, clients: string): AlarmCause {
  const largest = quota.largest()
  const owner = largest && shortened(ownerText(largest.owner))
  return {
    alarm: 'limit',
    reason: quota.key,
    remedy: separateUserRemedy,
    ...(owner !== undefined && { names: { owner } }),
    text: `${quota.key} is ${percent}% used${owner === undefined ? '' : `, most of it by ${owner}`}${clients}`,
  }
}
