import type { DeviceDisconnect, DeviceRefusal } from './device.ts'

// A row is one flat string, because objects would take three times the memory. U+0001 separates the fields in the order of
// `encodeRow`, and U+0002 the parts of a field. Times are Unix times in milliseconds, in base 36; 0 means never and is left out.

export interface RowConnection {
  /** The version with the later stamp wins. */
  readonly stampMs: number
  readonly atMs: number
  /** The process that has accepted the connection. `isOpen` stays true if that process has crashed. */
  readonly node: string
  readonly run: number
  readonly isOpen: boolean
  /** A bridge or a client of godwit itself. */
  readonly isTool: boolean
  /** Empty: the id of the device. */
  readonly client: string
  readonly remote: string
  /** Those of the log-in. */
  readonly groups: readonly string[]
}

export interface RowRefusal extends DeviceRefusal {
  /** False: the attempt may have come from a stranger. */
  readonly isOwn: boolean
}

export interface RowAttribute {
  readonly name: string
  readonly atMs: number
  /** Undefined: it was removed. */
  readonly value: string | undefined
}

/** A device, or the attributes of a user. */
export interface DeviceRow {
  /** When it was last removed. A row with a later time replaces the other completely. */
  readonly removedMs: number
  /** The account of its user; empty: none that can end. */
  readonly account: string
  readonly isEstablished: boolean
  readonly firstConnectMs: number
  readonly lastMessageMs: number
  /** The time of the first refused message. It is recorded only while no message was accepted. */
  readonly firstDeniedMs: number
  /** When the events `silent` and `active` were last published. */
  readonly silentEventMs: number
  readonly activeEventMs: number
  readonly connection: RowConnection | undefined
  /** The latest first. */
  readonly disconnects: readonly DeviceDisconnect[]
  readonly refusal: RowRefusal | undefined
  /** Sorted by name. */
  readonly attributes: readonly RowAttribute[]
}

export const emptyRow: DeviceRow = {
  removedMs: 0,
  account: '',
  isEstablished: false,
  firstConnectMs: 0,
  lastMessageMs: 0,
  firstDeniedMs: 0,
  silentEventMs: 0,
  activeEventMs: 0,
  connection: undefined,
  disconnects: [],
  refusal: undefined,
  attributes: [],
}

const [betweenFields, betweenParts] = ['\u0001', '\u0002']
const unsafe = /[\u0001\u0002\p{Cs}]/u
const allUnsafe = new RegExp(unsafe, 'gu')

/** Replaces the separators, and halves of surrogate pairs, which would reach other nodes as another character. */
export function rowText(text: string): string {
  return unsafe.test(text) ? text.replace(allUnsafe, '\ufffd') : text
}

/** All texts must have passed `rowText`. */
export function encodeRow(row: DeviceRow): string {
  return [
    timeText(row.removedMs),
    row.account,
    flagText(row.isEstablished),
    timeText(row.firstConnectMs),
    timeText(row.lastMessageMs),
    timeText(row.firstDeniedMs),
    timeText(row.silentEventMs),
    timeText(row.activeEventMs),
    row.connection ? connectionText(row.connection) : '',
    row.disconnects.map(disconnectText).join(betweenParts),
    row.refusal ? refusalText(row.refusal) : '',
    row.attributes.map(attributeText).join(betweenParts),
  ].join(betweenFields)
}

export function connectionText(connection: RowConnection): string {
  const { stampMs, atMs, node, run, isOpen, isTool, client, remote, groups } = connection
  const times = [timeText(stampMs), timeText(atMs), timeText(run)]
  return [...times, node, flagText(isOpen), flagText(isTool), client, remote, ...groups].join(betweenParts)
}

export function disconnectText({ atMs, remote, reason }: DeviceDisconnect): string {
  return timeText(atMs) + betweenParts + remote + betweenParts + reason
}

export function refusalText(refusal: RowRefusal): string {
  return [disconnectText(refusal), refusal.remedy ?? '', flagText(refusal.isOwn)].join(betweenParts)
}

export function attributeText({ name, atMs, value }: RowAttribute): string {
  return timeText(atMs) + betweenParts + name + betweenParts + (value === undefined ? '' : `=${value}`)
}

const digits = '0123456789abcdefghijklmnopqrstuvwxyz'

/** `toString(36)` is several times slower for numbers beyond 32 bits. */
function timeText(ms: number): string {
  let text = ''
  for (let left = Math.floor(ms); left > 0; left = Math.floor(left / 36)) text = digits[left % 36]! + text
  return text
}

function flagText(flag: boolean): string {
  return flag ? '1' : ''
}

/** Accepts any text. See `isValidRow`. */
export function decodeRow(text: string): DeviceRow {
  const row = new LazyRow(text)
  return {
    removedMs: row.removedMs,
    account: row.account,
    isEstablished: row.isEstablished,
    firstConnectMs: row.firstConnectMs,
    lastMessageMs: row.lastMessageMs,
    firstDeniedMs: row.firstDeniedMs,
    silentEventMs: row.silentEventMs,
    activeEventMs: row.activeEventMs,
    connection: row.connection,
    disconnects: row.disconnects,
    refusal: row.refusal,
    attributes: row.attributes,
  }
}

/** Decodes the two lists of a row only when they are read, which a walk over all devices rarely does. A spread omits them. */
export class LazyRow implements DeviceRow {
  readonly removedMs: number
  readonly account: string
  readonly isEstablished: boolean
  readonly firstConnectMs: number
  readonly lastMessageMs: number
  readonly firstDeniedMs: number
  readonly silentEventMs: number
  readonly activeEventMs: number
  readonly connection: RowConnection | undefined
  readonly refusal: RowRefusal | undefined
  readonly #text: string
  readonly #disconnectsAt: number
  readonly #attributesAt: number

  constructor(text: string) {
    const reader = new RowReader((this.#text = text), 0)
    this.removedMs = reader.time()
    this.account = reader.text()
    this.isEstablished = reader.flag()
    this.firstConnectMs = reader.time()
    this.lastMessageMs = reader.time()
    this.firstDeniedMs = reader.time()
    this.silentEventMs = reader.time()
    this.activeEventMs = reader.time()
    this.connection = reader.skipEmptyField() ? undefined : readConnection(reader)
    this.#disconnectsAt = reader.at
    reader.skipField()
    this.refusal = reader.skipEmptyField() ? undefined : readRefusal(reader)
    this.#attributesAt = reader.at
  }

  get disconnects(): readonly DeviceDisconnect[] {
    return new RowReader(this.#text, this.#disconnectsAt).list(readDisconnect)
  }

  get attributes(): readonly RowAttribute[] {
    return new RowReader(this.#text, this.#attributesAt).list(readAttribute)
  }
}

function readConnection(reader: RowReader): RowConnection {
  return {
    stampMs: reader.time(),
    atMs: reader.time(),
    run: reader.time(),
    node: reader.text(),
    isOpen: reader.flag(),
    isTool: reader.flag(),
    client: reader.text(),
    remote: reader.text(),
    groups: reader.rest(readText),
  }
}

function readText(reader: RowReader): string {
  return reader.text()
}

function readDisconnect(reader: RowReader): DeviceDisconnect {
  return { atMs: reader.time(), remote: reader.text(), reason: reader.text() }
}

function readRefusal(reader: RowReader): RowRefusal {
  return { ...readDisconnect(reader), remedy: reader.text() || undefined, isOwn: reader.flag() }
}

function readAttribute(reader: RowReader): RowAttribute {
  const atMs = reader.time()
  const name = reader.text()
  const value = reader.text()
  return { name, atMs, value: value === '' ? undefined : value.slice(1) }
}

/** Nine digits reach beyond the year 5000, and are a valid `Date`. */
const maxTimeDigits = 9

class RowReader {
  at: number
  readonly #text: string

  constructor(text: string, at: number) {
    this.#text = text
    this.at = at
  }

  text(): string {
    const text = this.#text
    const start = this.at
    let end = start
    for (; end < text.length; end++) if (isSeparator(text.charCodeAt(end))) break
    this.at = end + 1
    return text.slice(start, end)
  }

  time(): number {
    const text = this.#text
    const end = Math.min(text.length, this.at + maxTimeDigits)
    let at = this.at
    let ms = 0
    for (; at < end; at++) {
      const code = text.charCodeAt(at)
      if (code < 0x30) break
      ms = ms * 36 + Math.min(35, code < 0x61 ? code - 0x30 : code - 0x57)
    }
    this.at = at + 1
    return ms
  }

  flag(): boolean {
    return this.text() !== ''
  }

  skipEmptyField(): boolean {
    const isEmpty = this.at >= this.#text.length || this.#text.charCodeAt(this.at) === 1
    if (isEmpty) this.at++
    return isEmpty
  }

  skipField(): void {
    this.at = this.#text.indexOf(betweenFields, this.at) + 1 || this.#text.length + 1
  }

  list<T>(read: (reader: RowReader) => T): T[] {
    return this.skipEmptyField() ? [] : this.rest(read, [read(this)])
  }

  /** The items up to the end of the field. */
  rest<T>(read: (reader: RowReader) => T, items: T[] = []): T[] {
    while (this.at <= this.#text.length && this.#text.charCodeAt(this.at - 1) === 2) items.push(read(this))
    return items
  }
}

function isSeparator(code: number): boolean {
  return code === 1 || code === 2
}

const maxRowChars = 128 * 1024

/** Checks the row of another node. */
export function isValidRow(text: string): boolean {
  return text.length <= maxRowChars && encodeRow(decodeRow(text)) === text
}

/** The last time at which the device is known to have been connected. */
export function lastContactMs({ connection, lastMessageMs, disconnects }: DeviceRow): number {
  return Math.max(connection?.atMs ?? 0, lastMessageMs, disconnects[0]?.atMs ?? 0)
}

/** Whether the row only records a removal. */
export function isTombstone(row: DeviceRow): boolean {
  return row.connection === undefined && row.refusal === undefined && row.attributes.length === 0
}
