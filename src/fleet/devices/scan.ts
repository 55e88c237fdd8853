import { BackgroundWork } from '../../base/util/background-work.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'
import type { DeviceConnections } from './connections.ts'
import { type DeviceContext, hasEnded } from './context.ts'
import type { Device, DeviceName, DeviceObserver } from './device.ts'
import { type DeviceEvents, dueEventOf } from './events.ts'
import { kindOf, namelessUserKey } from './keys.ts'
import { LastRows } from './last-rows.ts'
import { decodeRecord, encodeRecord } from './nameless-record.ts'
import type { NamelessUser } from './nameless-user.ts'
import { exceedsShare, fills, keepsRecord, type Worth, worthOf } from './retention.ts'
import { type DeviceRow, lastContactMs } from './row.ts'
import { SettledRows } from './settled-rows.ts'
import type { CountingVisitor, DeviceView } from './view.ts'

export const scanItemsPerStep = 16
/** Further users share one count. */
const maxCountedUsers = 10_000
/** The rows that could give way are counted if the list grows fast enough to be full within so many scans. */
const scansAhead = 4
const earlySlice = { ms: 2, steps: Infinity } as const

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

/** Visits the unsettled rows in the background. It removes those that are no longer kept, publishes events, and informs the observers. */
export class DeviceScan {
  readonly observers: DeviceObserver[] = []
  readonly settled: SettledRows
  readonly #context: DeviceContext
  readonly #view: DeviceView
  readonly #connections: DeviceConnections
  readonly #events: DeviceEvents
  readonly #lastRows: LastRows
  /** What gives way, as the last scan has found. Undefined: there is enough room. */
  #victims: { readonly worth: Worth; readonly candidates: Candidates } | undefined = undefined
  #lastFill: number
  readonly #earlyWork: BackgroundWork
  /** Undefined: the first scan has taken over. */
  #preparation: Steps<void> | undefined
  #mayPrepare = false

  constructor(context: DeviceContext, view: DeviceView, connections: DeviceConnections, events: DeviceEvents) {
    this.#connections = connections
    this.#context = context
    this.#view = view
    this.#events = events
    this.#lastRows = new LastRows(context.table)
    this.settled = new SettledRows(context, view)
    this.#lastFill = context.table.fill
    this.#preparation = this.settled.prepare(scanItemsPerStep)
    this.#earlyWork = new BackgroundWork(
      context.clock,
      earlySlice,
      () => this.#mayPrepare && this.#preparation?.next().done === false,
    )
  }

  /** The first scan waits until clients have had time to return. A node that is idle meanwhile reads the rows for it. */
  prepare(isIdle: boolean): void {
    this.#mayPrepare = isIdle
    if (this.#preparation) this.#earlyWork.run()
  }

  *run(): Steps<void> {
    const { table } = this.#context
    this.#preparation = undefined
    const found = new Map<Worth, Candidates>([
      ['seen-once', new Candidates()],
      ['abandoned', new Candidates()],
    ])
    if (table.fill <= fills.evictFrom) this.#victims = undefined
    const visitor: CountingVisitor = {
      row: (key, row, name) => this.#keeps(key, row, name, found),
      device: (device, key, row) => {
        if (key !== undefined) this.#report(device, key, row)
        for (const observer of this.observers) observer.visited(device)
      },
      counted: (standing, count) => {
        for (const observer of this.observers) observer.counted(standing, count)
      },
      gap: (gap) => {
        for (const observer of this.observers) observer.foundGap?.(gap)
      },
      nameless: (user) => this.#remember(user),
    }
    const needsRoom = yield* this.#needsRoom()
    this.settled.begin()
    if (needsRoom) yield* this.#view.walk(visitor, scanItemsPerStep)
    else yield* this.#view.walkUnsettled(visitor, scanItemsPerStep, this.settled.summaries())
    yield* this.#lastRows.endScan(scanItemsPerStep)
    // A few new ids must not keep the abandoned devices from giving way.
    const [once, abandoned] = [found.get('seen-once')!, found.get('abandoned')!]
    const worth = once.most * 100 > abandoned.most ? 'seen-once' : 'abandoned'
    this.#victims = needsRoom ? { worth, candidates: found.get(worth)! } : undefined
    for (const observer of this.observers) observer.scanEnded()
  }

  /** Whether the list or the share of a user is nearly full. Settled rows may then have to give way too. */
  *#needsRoom(): Steps<boolean> {
    const { table } = this.#context
    const growth = Math.max(0, table.fill - this.#lastFill)
    this.#lastFill = table.fill
    if (table.fill + scansAhead * growth > fills.evictFrom) return true
    let items = 0
    for (const owner of table.gateways.owners()) {
      if (table.shareFillOf(owner) > fills.evictFrom) return true
      if (++items % itemsPerStep === 0) yield
    }
    return false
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
    const event = dueEventOf(device, row)
    if (event === undefined || store.full || !this.#events.isResponsible()) return
    const atMs = Math.max(Math.floor(clock.wall()), row.silentEventMs + 1, row.activeEventMs + 1)
    store.atomically(() => {
      table.set(key, { ...table.get(key)!, [event === 'silent' ? 'silentEventMs' : 'activeEventMs']: atMs })
      this.#events.publish(event, device)
    })
  }
}
