import type { Device } from '../devices/device.ts'
import { deviceKey, nameOf } from '../devices/keys.ts'
import { rowText } from '../devices/row.ts'
import type { DeviceKeys, RecipientName } from './command.ts'

// A row of names has this text for each recipient, with U+0002 for each dot:
//
//   · key of the device · mark, and the account of its user

const separator = '\u0002'
/** The client id is the id of the device; or it may be another one; or no client id of the user is known yet; or it is a gateway's. */
const marks = { byClient: '=', byUser: '~', anyClient: '*', byTopic: '>' } as const
const namesPattern = /^(?:\u0002d[^\u0001\u0002]*\u0001[^\u0002]*\u0002[=~*>][^\u0002]*){1,256}$/
const namesPerPiece = 256

/** One recipient in a row of names. */
export class StoredName {
  constructor(
    readonly key: string,
    readonly details: string,
  ) {}

  get name(): RecipientName {
    const { id, user, tenant } = nameOf(this.key)
    return { id, user, tenant, isAnyClient: this.isAnyClient, isByTopic: this.isByTopic }
  }

  get isAnyClient(): boolean {
    return this.details.startsWith(marks.anyClient)
  }

  get isByTopic(): boolean {
    return this.details.startsWith(marks.byTopic)
  }

  get hasKnownClient(): boolean {
    return this.details.startsWith(marks.byClient)
  }

  /** Empty: neither a file nor the store has the user. */
  get account(): string {
    return this.details.slice(1)
  }

  get text(): string {
    // `join` gives one flat string. The parts of concatenated strings would lengthen the pause of a major garbage collection.
    return ['', this.key, this.details].join(separator)
  }
}

export function isNames(row: string): boolean {
  return namesPattern.test(row)
}

export function namesIn(row: string): StoredName[] {
  const fields = row.split(separator)
  const names: StoredName[] = []
  for (let at = 1; at < fields.length; at += 2) names.push(new StoredName(fields[at]!, fields[at + 1]!))
  return names
}

/** A lookup passes at most this many names. */
const namesPerMark = 16

/** Reads single names of a row. */
export class NameLookup {
  readonly size: number
  readonly #row: string
  /** Where the names begin whose offset is a multiple of `namesPerMark`. */
  readonly #marks: number[] = []

  constructor(row: string) {
    this.#row = row
    let size = 0
    for (let start = row === '' ? -1 : 0; start >= 0; start = this.#next(start))
      if (size++ % namesPerMark === 0) this.#marks.push(start)
    this.size = size
  }

  all(): StoredName[] {
    return namesIn(this.#row)
  }

  at(offset: number): StoredName {
    let start = this.#marks[Math.floor(offset / namesPerMark)]!
    for (let left = offset % namesPerMark; left > 0; left--) start = this.#next(start)
    return this.#nameFrom(start)
  }

  /** Finds a device and its position. */
  find(key: string): { name: StoredName; offset: number } | undefined {
    const start = this.#row.indexOf(separator + key + separator)
    if (start < 0) return undefined
    const mark = this.#marks.findLastIndex((at) => at <= start)
    let offset = mark * namesPerMark
    for (let at = this.#marks[mark]!; at >= 0 && at < start; at = this.#next(at)) offset++
    return { name: this.#nameFrom(start), offset }
  }

  /** The start of the following name; -1: there is none. */
  #next(start: number): number {
    return this.#row.indexOf(separator, this.#row.indexOf(separator, start + 1) + 1)
  }

  #nameFrom(start: number): StoredName {
    const middle = this.#row.indexOf(separator, start + 1)
    const end = this.#next(start)
    return new StoredName(this.#row.slice(start + 1, middle), this.#row.slice(middle + 1, end < 0 ? undefined : end))
  }
}

function markOf({ id, user, client, naming, mayHaveAnyId }: Device): string {
  if (naming === 'topic') return marks.byTopic
  if (mayHaveAnyId) return marks.anyClient
  return id !== user || client === id ? marks.byClient : marks.byUser
}

/** Collects the recipients of a new command, in a compact form. */
export class NewRecipients implements Iterable<StoredName> {
  size = 0
  usesGateways = false
  /** The keys of the devices whose gateway is no MQTT client. */
  readonly unsupported = new Set<string>()
  /** The keys of the devices whose last attempt to connect was rejected. */
  readonly rejected = new Set<string>()
  /** The connected devices, and the others. Names are joined to pieces, which take less memory. */
  readonly #lists = [0, 1].map(() => ({ pieces: [] as string[], rest: [] as string[] }))
  readonly #accountOf: (user: string) => string

  constructor(accountOf: (user: string) => string) {
    this.#accountOf = accountOf
  }

  /** Add each device once. */
  add(device: Device): void {
    const { user, gateway } = device
    const mark = markOf(device)
    this.usesGateways ||= mark === marks.byTopic
    if (gateway !== undefined && gateway.kind !== 'mqtt') this.unsupported.add(deviceKey(device))
    if (!device.isConnected && (device.lastRefusal?.atMs ?? 0) > (device.lastDisconnect?.atMs ?? 0))
      if (device.state === 'refused') this.rejected.add(deviceKey(device))
    const account = user === undefined ? '' : rowText(this.#accountOf(user))
    const { pieces, rest } = this.#lists[device.isConnected ? 0 : 1]!
    rest.push(new StoredName(deviceKey(device), mark + account).text)
    if (rest.length === namesPerPiece) pieces.push(rest.splice(0).join(''))
    this.size++
  }

  /** The connected devices come first, so that a rate reaches them first. */
  *[Symbol.iterator](): Iterator<StoredName> {
    for (const { pieces, rest } of this.#lists) for (const piece of [...pieces, rest.join('')]) yield* namesIn(piece)
  }
}

export function isNamed({ key, isAnyClient, isByTopic }: StoredName, keys: DeviceKeys): boolean {
  if (isByTopic) return key === keys.topicKey
  return key === keys.key || key === keys.userKey || (isAnyClient && key === keys.anyClientKey)
}
