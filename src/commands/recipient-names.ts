import type { Device } from '../devices/device.ts'
import { deviceKey, nameOf } from '../devices/keys.ts'
import { rowText } from '../devices/row.ts'
import type { RecipientName, RecipientSet } from './command.ts'

// A row of names has this text for each recipient, with U+0002 for each dot:
//
//   · key of the device · mark, and the account of its user

const separator = '\u0002'
/** The client id is the id of the device; or it may be another one; or the user has never connected. */
const marks = { byClient: '=', byUser: '~', anyClient: '*' } as const
const namesPattern = /^(?:\u0002d[^\u0001\u0002]*\u0001[^\u0002]*\u0002[=~*][^\u0002]*){1,256}$/
const namesPerPiece = 256

/** One recipient in a row of names. */
export class StoredName {
  constructor(
    readonly key: string,
    readonly details: string,
  ) {}

  get name(): RecipientName {
    const { id, user, tenant } = nameOf(this.key)
    return { id, user, tenant, isAnyClient: this.isAnyClient }
  }

  get isAnyClient(): boolean {
    return this.details.startsWith(marks.anyClient)
  }

  get hasKnownClient(): boolean {
    return this.details.startsWith(marks.byClient)
  }

  /** Empty: neither a file nor the store has the user. */
  get account(): string {
    return this.details.slice(1)
  }

  get text(): string {
    return separator + this.key + separator + this.details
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

export function nameAt(row: string, offset: number): StoredName {
  let start = 0
  for (let left = 2 * offset; left > 0; left--) start = row.indexOf(separator, start + 1)
  return nameFrom(row, start)
}

function nameFrom(row: string, start: number): StoredName {
  const middle = row.indexOf(separator, start + 1)
  const end = row.indexOf(separator, middle + 1)
  return new StoredName(row.slice(start + 1, middle), row.slice(middle + 1, end < 0 ? undefined : end))
}

/** Finds a device and its position among the names of a row. */
export function findName(row: string, key: string): { name: StoredName; offset: number } | undefined {
  const start = row.indexOf(separator + key + separator)
  if (start < 0) return undefined
  let separators = 0
  for (let at = 0; at < start; at = row.indexOf(separator, at + 1)) separators++
  return { name: nameFrom(row, start), offset: separators / 2 }
}

export class NewRecipients implements RecipientSet, Iterable<StoredName> {
  size = 0
  /** The connected devices, and the others. Names are joined to pieces, which take less memory. */
  readonly #lists = [0, 1].map(() => ({ pieces: [] as string[], rest: [] as string[] }))
  readonly #accountOf: (user: string) => string

  constructor(accountOf: (user: string) => string) {
    this.#accountOf = accountOf
  }

  add(device: Device): void {
    const { id, user, client } = device
    const mark = id !== user || client === id ? marks.byClient : client === undefined ? marks.anyClient : marks.byUser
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
