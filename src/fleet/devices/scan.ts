import type { Steps } from '../../base/util/steps.ts'
import type { DeviceConnections } from './connections.ts'
import { type DeviceContext, hasEnded } from './context.ts'
import type { Device, DeviceName, DeviceObserver } from './device.ts'
import { kindOf, namelessUserKey } from './keys.ts'
import { LastRows } from './last-rows.ts'
import { decodeRecord, encodeRecord } from './nameless-record.ts'
import type { NamelessUser } from './nameless-user.ts'
import { exceedsShare, fills, keepsRecord, type Worth, worthOf } from './retention.ts'
import { type DeviceRow, lastContactMs } from './row.ts'
import type { DeviceView } from './view.ts'

export type DeviceEvent = 'silent' | 'active'

export interface DeviceEvents {
  /** Whether this node publishes the events of the cluster now. */
  isResponsible(): boolean
  publish(event: DeviceEvent, device: Device): void
}

export const scanItemsPerStep = 16
/** Further users share one count. */
const maxCountedUsers = 10_000

/** How many rows of each user could give way. */
class Candidates {
  readonly byUser = new Map<string | undefined, number>()
  most = 0

  add(user: string | undefined): void {
    const counted = this.#countedAs(user)
    const count = (this.byUser.get(counted) ?? 0) + 1
    this.byUser.set(counted, count)
    this.most = Math.max(this.most, count)
  }

  /** The users with the most rows lose them first, so that a loop over new ids pushes out only its own. */
  isAmongLargest(user: string | undefined): boolean {
    return (this.byUser.get(this.#countedAs(user)) ?? 0) > this.most / 2
  }

  #countedAs(user: string | undefined): string | undefined {
    return this.byUser.size < maxCountedUsers || this.byUser.has(user) ? user : ''
  }
}

/** Visits all rows in the background. It removes those that are no longer kept, publishes events, and informs the observers. */
export class DeviceScan {
  readonly observers: DeviceObserver[] = []
  readonly #context: DeviceContext
  readonly #view: DeviceView
  readonly #connections: DeviceConnections
  readonly #events: DeviceEvents
  readonly #lastRows: LastRows
  /** What gives way, as the last scan has found. Undefined: there is enough room. */
  #victims: { readonly worth: Worth; readonly candidates: Candidates } | undefined = undefined

  constructor(context: DeviceContext, view: DeviceView, connections: DeviceConnections, events: DeviceEvents) {
    this.#connections = connections
    this.#context = context
    this.#view = view
    this.#events = events
    this.#lastRows = new LastRows(context.table)
  }

  *run(): Steps<void> {
    const { table } = this.#context
    const found = new Map<Worth, Candidates>([
      ['seen-once', new Candidates()],
      ['abandoned', new Candidates()],
    ])
    if (table.fill <= fills.evictFrom) this.#victims = undefined
    this.#lastRows.beginScan()
    yield* this.#view.walk(
      {
        row: (key, row, name) => this.#keeps(key, row, name, found),
        device: (device, key, row) => {
          if (key !== undefined) this.#report(device, key, row)
          for (const observer of this.observers) observer.visited(device)
        },
        gap: (gap) => {
          for (const observer of this.observers) observer.foundGap?.(gap)
        },
        nameless: (user) => this.#remember(user),
      },
      scanItemsPerStep,
    )
    // A few new ids must not keep the abandoned devices from giving way.
    const [once, abandoned] = [found.get('seen-once')!, found.get('abandoned')!]
    const worth = once.most * 100 > abandoned.most ? 'seen-once' : 'abandoned'
    this.#victims = { worth, candidates: found.get(worth)! }
    for (const observer of this.observers) observer.scanEnded()
  }

  #keeps(key: string, row: DeviceRow, { user }: DeviceName, found: ReadonlyMap<Worth, Candidates>): boolean {
    const context = this.#context
    const { table, store, clock, users } = context
    if (store.full) return true
    if (hasEnded(context, user, row.account)) {
      table.set(key, table.tombstoneOf(row))
      return false
    }
    const worth = worthOf(context, key, row, clock.wall())
    if (worth === 'last-of-user' && users.get(user!)) return this.#lastRows.expired(user!, key, lastContactMs(row))
    if (kindOf(key) === 'nameless') this.#connections.endIfGone(key, row)
    else if (kindOf(key) === 'device' && user !== undefined && row.connection?.isTool === false)
      this.#lastRows.hasDevice(user)
    const victims = this.#victims
    const givesWay = worth === victims?.worth && table.fill > fills.evictTo && victims.candidates.isAmongLargest(user)
    if (worth === 'expired' || worth === 'last-of-user' || givesWay || exceedsShare(context, key, row, worth)) {
      table.rows.forget(key)
      return false
    }
    if (table.fill > fills.countFrom) found.get(worth)?.add(user)
    return true
  }

  #remember({ owner, renewedRecord }: NamelessUser): void {
    const { table, store } = this.#context
    if (store.full) return
    const key = namelessUserKey(owner)
    const stored = table.rows.get(key)
    if (renewedRecord && (stored !== undefined || table.fill < 1)) table.rows.merge(key, encodeRecord(renewedRecord))
    else if (stored !== undefined && !keepsRecord(this.#context, key, decodeRecord(stored))) table.rows.forget(key)
  }

  #report(device: Device, key: string, row: DeviceRow): void {
    const { table, store, clock } = this.#context
    const event = row.silentEventMs > row.activeEventMs ? 'active' : 'silent'
    // A device that is locked out has stopped reporting too.
    const isDue = event === 'silent' ? device.silentSinceMs !== undefined : device.state === 'active'
    if (!isDue || !device.isEstablished || store.full || !this.#events.isResponsible()) return
    const atMs = Math.max(Math.floor(clock.wall()), row.silentEventMs + 1, row.activeEventMs + 1)
    store.atomically(() => {
      table.set(key, { ...table.get(key)!, [event === 'silent' ? 'silentEventMs' : 'activeEventMs']: atMs })
      this.#events.publish(event, device)
    })
  }
}
