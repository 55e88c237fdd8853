import type { IdBatch, IdEntry, IdOrder, IdSource } from '../../base/util/id-windows.ts'
import type { Steps } from '../../base/util/steps.ts'
import type { BucketSummary } from './bucket-summary.ts'
import { type DeviceContext, type DirectoryUser, hasEnded } from './context.ts'
import { Device, type DeviceName, type DeviceNaming, type ListGap, noValues, type Standing } from './device.ts'
import { entryFor } from './gateways/device-topic.ts'
import { settingsFor, silenceOf } from './groups.ts'
import { boundedName, kindOf, maxNameChars, nameOf, userDeviceKey } from './keys.ts'
import { LazyRow } from './lazy-row.ts'
import { NamelessUser } from './nameless-user.ts'
import { type DeviceRow, isByTopic, isTombstone } from './row.ts'
import { UserIndex } from './user-index.ts'

export interface ListVisitor {
  /** Called for each row of a device, a gateway, a user or a nameless connection, before `device`. False: the row is left out. */
  row?(key: string, row: DeviceRow, name: DeviceName): boolean
  /** @param key undefined: the device has never connected */
  device(device: Device, key: string | undefined, row: DeviceRow): void
  gap?: ((gap: ListGap) => void) | undefined
  /** Called once for each user with nameless clients. */
  nameless?(user: NamelessUser): void
}

export interface CountingVisitor extends ListVisitor {
  counted(standing: Standing, count: number): void
}

/** The devices in the order of their IDs, except those of nameless clients. Some keys have no listed device. */
export interface DevicesById {
  readonly size: number
  batch(order: IdOrder, from: string | undefined): Steps<IdBatch<string> | undefined>
  visit(keys: readonly string[], visitor: ListVisitor): Steps<void>
}

/** Visits the device with a key of `DeviceTable.byId`, if that is listed. It leaves out the devices of nameless clients. */
type KeyReader = (visitor: ListVisitor, key: string) => void

/** In `DeviceTable.byId`, the key of a user is this and its name. */
const userMark = 'u'
/** Counting a user takes far less time than visiting it. */
const countedUsersPerStep = 256
const emptyRow = new LazyRow('')

/** What a walk has to finish after it has passed all rows. */
class Remainder {
  /** The refusals of users that have not connected with their name as the id. */
  readonly refused = new Map<string, LazyRow>()
  /** The `userDeviceKey` of each user with nameless clients. */
  readonly nameless = new Set<string>()
  /** By the number of the user. */
  readonly hasDevice: { [number: number]: number }

  /** @param users 0: few users are visited */
  constructor(users: number) {
    this.hasDevice = users === 0 ? {} : new Uint8Array(users)
  }
}

/** Derives the devices from the rows and the users. */
export class DeviceView {
  /** Since then the rows could not be written, so later silence is not known. */
  frozenMs = Infinity
  /** A reload of the configuration can replace the index. */
  users: UserIndex
  /** Whether a user's name has exceeded `maxNameChars`. Pages sort such a name by its hash, unlike `DeviceTable.byId`. */
  hasLongName = false
  readonly #context: DeviceContext

  constructor(context: DeviceContext) {
    this.#context = context
    this.users = new UserIndex(context.users, (user) => {
      this.hasLongName ||= user.length > maxNameChars
      context.table.byId.add(entryOfUser(user))
    })
  }

  /** The source of `DeviceTable.byId`. */
  get ids(): IdSource<string> {
    return { size: this.#context.table.rows.size + this.users.names.length, entries: () => this.#idEntries() }
  }

  /** Takes a step for every `itemsPerStep` rows and users. @param names as in `Devices.visit` */
  *walk(visitor: ListVisitor, itemsPerStep: number, names?: readonly string[]): Steps<void> {
    const { table, clock } = this.#context
    const { users } = this
    yield* users.update(itemsPerStep)
    const userCount = users.names.length
    const rest = new Remainder(names === undefined ? userCount : 0)
    let items = 0
    let nowMs = clock.wall()
    for (const [key, text] of names === undefined ? table.rows : this.#rowsOf(names)) {
      if (++items % itemsPerStep === 0) {
        yield
        nowMs = clock.wall()
      }
      // The row may have changed during the pause.
      const current = items % itemsPerStep === 0 ? table.rows.get(key) : text
      this.#visitRow(visitor, key, current, users, rest, nowMs)
    }
    yield* this.#visitNamelessUsers(visitor, users, rest, itemsPerStep)
    for (const number of names ? new Set(names.flatMap((name) => users.numberOf(name) ?? [])) : users.names.keys()) {
      if (rest.hasDevice[number] === 1 || number >= userCount) continue
      if (++items % itemsPerStep === 0) yield
      this.#visitUnseen(visitor, users.names[number]!, users.affiliations[number], rest, nowMs)
    }
  }

  /**
   * As `walk`, but it only counts the settled rows and the users that have never connected.
   * @param summaries undefined ends a step
   * @param ofNameless gets the devices and gaps of nameless clients in place of `visitor`
   */
  *walkUnsettled(
    visitor: CountingVisitor,
    itemsPerStep: number,
    summaries: Iterable<BucketSummary | undefined>,
    ofNameless: ListVisitor = visitor,
  ): Steps<KeyReader> {
    const { table, clock } = this.#context
    const { users } = this
    yield* users.update(itemsPerStep)
    const userCount = users.names.length
    const rest = new Remainder(userCount)
    let items = 0
    for (const summary of summaries) {
      if (summary === undefined) {
        yield
        continue
      }
      for (const { standing, count } of summary.counts) if (count > 0) visitor.counted(standing, count)
      for (const number of summary.users) rest.hasDevice[number] = 1
      // A copy, because a row that changes during a pause is in the counts already.
      for (const key of Array.from(summary.unsettled ?? [])) {
        if (++items % itemsPerStep === 0) yield
        this.#visitRow(visitor, key, table.rows.get(key), users, rest, clock.wall())
      }
    }
    yield* this.#visitNamelessUsers(ofNameless, users, rest, itemsPerStep)
    for (let from = 0; from < userCount; from += countedUsersPerStep) {
      if (from > 0) yield
      this.#countUnseen(visitor, users, rest, from, Math.min(userCount, from + countedUsersPerStep))
    }
    return (reader, key) => this.#visitKey(reader, key, users, rest)
  }

  /**
   * What the row with the key of a device shows.
   * @returns undefined: it is not listed; `refused-user`: it counts only if its user has no device
   */
  deviceOfRow(
    name: DeviceName,
    row: LazyRow,
    listed: DirectoryUser | undefined,
    nowMs: number,
  ): Device | 'refused-user' | undefined {
    const { id, user } = name
    if (isTombstone(row) || hasEnded(this.#context, user, row.account)) return undefined
    if (isByTopic(row)) return this.#deviceByTopic(name, row, nowMs)
    if (listed && id === user && !row.connection) return 'refused-user'
    return this.#deviceOf(name, row, listed, nowMs, id === user && row.connection?.client ? 'assumed' : 'id')
  }

  *#idEntries(): Iterable<IdEntry<string>> {
    for (const key of this.#context.table.rows.keys()) if (kindOf(key) === 'device') yield { id: nameOf(key).id, key }
    for (const user of this.users.names) yield entryOfUser(user)
  }

  /** @param rest of a walk that has ended */
  #visitKey(visitor: ListVisitor, key: string, users: UserIndex, rest: Remainder): void {
    const { table, clock } = this.#context
    if (!key.startsWith(userMark)) return this.#visitRow(visitor, key, table.rows.get(key), users, rest, clock.wall())
    const user = key.slice(userMark.length)
    const number = users.numberOf(user)
    if (number !== undefined && rest.hasDevice[number] === 0)
      this.#visitUnseen(visitor, user, users.affiliations[number], rest, clock.wall())
  }

  *#rowsOf(names: readonly string[]): Iterable<[key: string, text: string | undefined]> {
    const { table } = this.#context
    for (const key of table.index.keysOf(names)) yield [key, table.rows.get(key)]
  }

  #visitRow(
    visitor: ListVisitor,
    key: string,
    text: string | undefined,
    users: UserIndex,
    rest: Remainder,
    nowMs: number,
  ): void {
    const kind = kindOf(key)
    if (kind === undefined || kind === 'run' || text === undefined || (kind === 'user' && !visitor.row)) return
    const name = nameOf(key)
    if (kind === 'nameless-user') return void rest.nameless.add(userDeviceKey(name))
    const row = new LazyRow(text)
    if (visitor.row?.(key, row, name) === false || kind === 'user' || kind === 'gateway' || isTombstone(row)) return
    if (kind === 'nameless') return void rest.nameless.add(userDeviceKey(name))
    const number = users.numberFor(name)
    const device = this.deviceOfRow(name, row, users.affiliationOf(number), nowMs)
    if (device === undefined) return
    if (device === 'refused-user') return void rest.refused.set(name.id, row)
    if (device.naming === 'assumed') return void rest.nameless.add(key)
    if (number >= 0 && device.naming !== 'topic') rest.hasDevice[number] = 1
    visitor.device(device, row.connection || device.naming === 'topic' ? key : undefined, row)
  }

  /** A device whose topic matches no entry any more is left out. */
  #deviceByTopic(name: DeviceName, row: LazyRow, nowMs: number): Device | undefined {
    const context = this.#context
    const entry = entryFor(context.settings.topics, row.report!.topic)
    if (entry === undefined || !settingsFor(context.settings, entry.groups).isListed) return undefined
    const { groups } = entry
    const facts = { groups, naming: 'topic', silentAfterMs: silenceOf(context.settings, groups, entry) } as const
    return new Device(context, name, row, facts, Math.min(nowMs, this.frozenMs))
  }

  *#visitNamelessUsers(visitor: ListVisitor, users: UserIndex, rest: Remainder, itemsPerStep: number): Steps<void> {
    let items = 0
    for (const key of rest.nameless) {
      if (++items % itemsPerStep === 0) yield
      const user = yield* new NamelessUser(this.#context, nameOf(key)).read(itemsPerStep)
      yield* this.#visitNameless(visitor, user, users, rest, itemsPerStep)
    }
  }

  /** Lists the row of the user if its nameless clients are one device, and each further one that is connected. */
  *#visitNameless(
    visitor: ListVisitor,
    nameless: NamelessUser,
    users: UserIndex,
    rest: Remainder,
    itemsPerStep: number,
  ): Steps<void> {
    visitor.nameless?.(nameless)
    const { userRow, connected, groups, isOneDevice, gap } = nameless
    const { user, tenant } = nameless.owner
    const { isListed, identifyBy } = settingsFor(this.#context.settings, groups)
    if (!isListed || (identifyBy === 'user' && user !== undefined)) return
    const number = user === undefined ? undefined : users.numberOf(user)
    const known = number === undefined ? undefined : users.affiliations[number]
    const listed = known?.tenant === tenant ? known : undefined
    const nowMs = this.#context.clock.wall()
    const row = userRow ?? emptyRow
    const device = this.#deviceOf({ id: user ?? '', user, tenant }, row, listed, nowMs, 'assumed', nameless)!
    if (listed && userRow) rest.hasDevice[number!] = 1
    if (isOneDevice) visitor.device(device, userDeviceKey(device), row)
    if (gap) visitor.gap?.({ ...gap, device })
    for (const [at, client] of connected.entries()) {
      const name = nameOf(client.key)
      const isShown = isOneDevice && (connected.length === 1 || (device.isConnected && device.client === name.id))
      const own = isShown ? undefined : this.#deviceOf(name, client.row, listed, nowMs, 'connection', nameless)
      if (own) visitor.device(own, client.key, client.row)
      if ((at + 1) % itemsPerStep === 0) yield
    }
  }

  #visitUnseen(
    visitor: ListVisitor,
    user: string,
    listed: DirectoryUser | undefined,
    { refused }: Remainder,
    nowMs: number,
  ): void {
    if (listed === undefined || (!refused.has(user) && this.#context.users.isPerson?.(listed))) return
    const row = refused.get(boundedName(user)) ?? emptyRow
    const device = this.#deviceOf({ id: user, user, tenant: listed.tenant }, row, listed, nowMs, 'assumed')
    if (device) visitor.device(device, undefined, row)
  }

  /** As `#visitUnseen`, for the users in a range of numbers. Most of them share their affiliation. */
  #countUnseen(visitor: CountingVisitor, users: UserIndex, rest: Remainder, from: number, to: number): void {
    const context = this.#context
    const counts = new Map<DirectoryUser, number>()
    for (let number = from; number < to; number++) {
      const listed = rest.hasDevice[number] === 1 ? undefined : users.affiliations[number]
      if (listed === undefined) continue
      const user = users.names[number]!
      if (rest.refused.size > 0 && rest.refused.has(user))
        this.#visitUnseen(visitor, user, listed, rest, context.clock.wall())
      else counts.set(listed, (counts.get(listed) ?? 0) + 1)
    }
    for (const [listed, count] of counts) {
      const { tenant, groups = [] } = listed
      if (context.users.isPerson?.(listed) || !settingsFor(context.settings, groups).isListed) continue
      visitor.counted(
        { tenant, groups, state: 'never-seen', period: undefined, isCertificateExpiring: false, values: noValues },
        count,
      )
    }
  }

  /** Undefined: the settings leave the device out of the list. @param naming unless the settings decide it */
  #deviceOf(
    name: DeviceName,
    row: LazyRow,
    listed: DirectoryUser | undefined,
    nowMs: number,
    naming: DeviceNaming,
    nameless?: NamelessUser,
  ): Device | undefined {
    const { settings } = this.#context
    const ofUser = (listed ?? row.connection ?? nameless)?.groups ?? []
    const { isListed, identifyBy, silentAfterMs: ofUserMs } = settingsFor(settings, ofUser)
    // A client that reports under its own id also has the settings of that entry.
    const entry = row.report && entryFor(settings.topics, row.report.topic)
    const groups = entry ? [...new Set([...ofUser, ...entry.groups])] : ofUser
    const silentAfterMs = entry ? silenceOf(settings, groups, entry) : ofUserMs
    const isByUser = identifyBy === 'user' && name.user !== undefined
    if (!isListed || (isByUser && name.id !== name.user)) return undefined
    const facts = { groups, listed, naming: isByUser ? 'user' : naming, nameless, silentAfterMs } as const
    return new Device(this.#context, name, row, facts, Math.min(nowMs, this.frozenMs))
  }
}

function entryOfUser(user: string): IdEntry<string> {
  return { id: user, key: userMark + user }
}
