import { compare } from '../../base/util/compare.ts'
import type { Validity } from '../../clients/connections/certificate-facts.ts'
import type { DeviceDisconnect, DeviceRefusal, GatewayKind } from './device.ts'
import { RowReader } from './row-reader.ts'
import { type AuthenticationMethod, authenticationMethods } from './states.ts'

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
  /** Only 0.6.0 sets it, for clients that it has taken for tools. Such a row is soon forgotten, unless its client returns. */
  readonly isTool: boolean
  /** Empty: the id of the device. */
  readonly client: string
  readonly remote: string
  /** Those of the log-in. */
  readonly groups: readonly string[]
  /** `Identity.newPasswordOf`. */
  readonly newPasswordOf?: string | undefined
  /** Only one that TLS has verified. */
  readonly certificate?: Validity | undefined
  /** Undefined: a node of 0.8.0 or older has accepted the connection. */
  readonly authentication?: AuthenticationMethod | undefined
  /** SHA-256 of the last verified certificate, in base64url. A connection without one inherits it from the previous connection. */
  readonly fingerprint?: string | undefined
  /** The unexpired certificates of earlier connections, except that of this one. Few readers need them, so see `certificatesIn`. */
  readonly earlier?: string | undefined
}

type RowCredentials = Pick<
  RowConnection,
  'newPasswordOf' | 'certificate' | 'authentication' | 'fingerprint' | 'earlier'
>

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

/** What a nameless client has done besides publishing. */
export interface RowPresence {
  /** The time of a recent packet. */
  readonly aliveMs: number
  readonly hasSubscribed: boolean
}

/** The last message whose topic has named the device. */
export interface RowReport {
  /** The id in the key of its gateway. Empty: the device has a connection of its own. */
  readonly gateway: string
  /** The later version wins. */
  readonly atMs: number
  readonly kind: GatewayKind
  readonly client: string
  /** It selects the entry of `devices.topics`, so that a change of that entry applies at once. */
  readonly topic: string
}

/** A device, a gateway, the connection of a nameless client, or the attributes of a user. */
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
  /** Only in the row of a nameless connection or a gateway. */
  readonly presence?: RowPresence | undefined
  readonly report?: RowReport | undefined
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
  const fields = [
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
  ]
  const { presence, report } = row
  const credentials = row.connection ? credentialsText(row.connection) : ''
  if (credentials !== '' || presence || report) fields.push(credentials)
  if (presence) fields.push(timeText(presence.aliveMs) + betweenParts + flagText(presence.hasSubscribed))
  else if (report) fields.push('')
  if (report) fields.push(reportText(report))
  return fields.join(betweenFields)
}

export function connectionText(connection: RowConnection): string {
  const { stampMs, atMs, node, run, isOpen, isTool, client, remote, groups } = connection
  const parts = [timeText(stampMs), timeText(atMs), timeText(run), node, flagText(isOpen), flagText(isTool)]
  parts.push(client, remote, ...groups)
  return parts.join(betweenParts)
}

const methodMarks = { certificate: '~c', psk: '~k', password: '~p', other: '~o' } as const
const methodsByLetter = new Map(authenticationMethods.map((method) => [methodMarks[method][1], method]))

/**
 * `[newPasswordOf][~method[fingerprint[,earlier:expires]…]][.from.expires]`. The field follows the attributes, and is omitted with its separator if empty.
 * The id of a password change implies a password, so it stays unmarked if possible.
 * The times are in seconds, because a certificate may expire in the year 9999.
 */
export function credentialsText(credentials: RowCredentials): string {
  const { newPasswordOf = '', certificate, authentication, fingerprint = '', earlier = '' } = credentials
  const isImplied = newPasswordOf !== '' && authentication === 'password' && fingerprint === ''
  const head =
    authentication === undefined || isImplied
      ? newPasswordOf
      : newPasswordOf + methodMarks[authentication] + fingerprint + earlier
  if (certificate === undefined) return head
  return `${head}.${timeText(certificate.fromMs / 1000)}.${timeText(certificate.expiresMs / 1000)}`
}

export function reportText({ gateway, atMs, kind, client, topic }: RowReport): string {
  return [gateway, timeText(atMs), kind, client, topic].join(betweenParts)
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

const pairBase = 36 ** 2
const leadingPairs = Array.from({ length: pairBase }, (_, number) => (number === 0 ? '' : number.toString(36)))
const pairs = leadingPairs.map((digits) => digits.padStart(2, '0'))

/** Takes two digits at a time. `toString(36)` and `%` are several times slower for numbers beyond 32 bits. */
function timeText(ms: number): string {
  let text = ''
  for (let left = Math.floor(ms); left > 0;) {
    const higher = Math.floor(left / pairBase)
    text = (higher > 0 ? pairs : leadingPairs)[left - higher * pairBase]! + text
    left = higher
  }
  return text
}

function flagText(flag: boolean): string {
  return flag ? '1' : ''
}

/** Accepts any text. See `decodeValidRow`. */
export function decodeRow(text: string): DeviceRow {
  const reader = new RowReader(text, 0)
  const row = {
    removedMs: reader.time(),
    account: reader.text(),
    isEstablished: reader.flag(),
    firstConnectMs: reader.time(),
    lastMessageMs: reader.time(),
    firstDeniedMs: reader.time(),
    silentEventMs: reader.time(),
    activeEventMs: reader.time(),
    connection: reader.skipEmptyField() ? undefined : readConnection(reader),
    disconnects: reader.list(readDisconnect),
    refusal: reader.skipEmptyField() ? undefined : readRefusal(reader),
    attributes: reader.list(readAttribute),
  }
  const credentials = reader.text()
  if (row.connection && credentials !== '') Object.assign(row.connection, credentialsIn(credentials))
  const presence = readPresence(reader)
  const report = readReport(reader)
  return Object.assign(row, presence && { presence }, report && { report })
}

const lastCertificateMs = Date.UTC(9999, 11, 31, 23, 59, 59)

/** Reverses `credentialsText`. */
export function credentialsIn(text: string): RowCredentials {
  const dot = text.indexOf('.')
  const head = dot < 0 ? text : text.slice(0, dot)
  const certificate = dot < 0 ? undefined : readValidity(new RowReader(text, dot + 1))
  const mark = head.indexOf('~')
  const method = mark < 0 ? undefined : methodsByLetter.get(head[mark + 1])
  const newPasswordOf = (method ? head.slice(0, mark) : head) || undefined
  const comma = method ? head.indexOf(',', mark) : -1
  const fingerprint = (method && head.slice(mark + 2, comma < 0 ? undefined : comma)) || undefined
  const earlier = comma < 0 ? undefined : head.slice(comma)
  const authentication = method ?? (head === '' ? undefined : 'password')
  return { newPasswordOf, certificate, authentication, fingerprint, earlier }
}

function readValidity(reader: RowReader): Validity {
  return { fromMs: reader.time() * 1000, expiresMs: Math.min(reader.time() * 1000, lastCertificateMs) }
}

/** A row keeps those that expire last. */
export const maxEarlierCertificates = 4

/** Parses `RowConnection.earlier`. */
export function certificatesIn(earlier = ''): [fingerprint: string, expiresMs: number][] {
  return Array.from(earlier.matchAll(/,([\w-]+):([\da-z]{1,8})/g), ([, fingerprint, seconds]) => [
    fingerprint!,
    Number.parseInt(seconds!, 36) * 1000,
  ])
}

/**
 * Keeps a certificate revocable after the device has connected with another one, or without any.
 * @returns `connection`, unless it inherits
 */
export function withFingerprintOf(connection: RowConnection, previous: RowConnection | undefined): RowConnection {
  if (previous?.fingerprint === undefined || connection.authentication === undefined) return connection
  const fingerprint = connection.fingerprint ?? previous.fingerprint
  const earlier = earlierText(connection, previous)
  const isSame = fingerprint === connection.fingerprint && earlier === connection.earlier
  return isSame ? connection : { ...connection, fingerprint, earlier }
}

function earlierText(connection: RowConnection, previous: RowConnection): string | undefined {
  const own = connection.certificate && connection.fingerprint
  if (own === previous.fingerprint && previous.earlier === undefined) return connection.earlier
  const all = new Map([...certificatesIn(previous.earlier), ...certificatesIn(connection.earlier)])
  if (previous.certificate) all.set(previous.fingerprint!, previous.certificate.expiresMs)
  const kept = [...all]
    .filter(([fingerprint, expiresMs]) => fingerprint !== own && expiresMs > connection.atMs)
    .sort((one, other) => other[1] - one[1] || compare(one[0], other[0]))
    .slice(0, maxEarlierCertificates)
  return kept.map(([fingerprint, expiresMs]) => `,${fingerprint}:${timeText(expiresMs / 1000)}`).join('') || undefined
}

export function readPresence(reader: RowReader): RowPresence | undefined {
  return reader.skipEmptyField() ? undefined : { aliveMs: reader.time(), hasSubscribed: reader.flag() }
}

export function readReport(reader: RowReader): RowReport | undefined {
  if (reader.skipEmptyField()) return undefined
  return {
    gateway: reader.text(),
    atMs: reader.time(),
    kind: readKind(reader),
    client: reader.text(),
    topic: reader.text(),
  }
}

function readKind(reader: RowReader): GatewayKind {
  const kind = reader.text()
  return kind === 'mqtt' || kind === 'bridge' ? kind : 'other'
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

export function readDisconnect(reader: RowReader): DeviceDisconnect {
  return { atMs: reader.time(), remote: reader.text(), reason: reader.text() }
}

export function readRefusal(reader: RowReader): RowRefusal {
  return { ...readDisconnect(reader), remedy: reader.text() || undefined, isOwn: reader.flag() }
}

export function readAttribute(reader: RowReader): RowAttribute {
  return { atMs: reader.time(), name: reader.text(), value: readValue(reader) }
}

export function readValue(reader: RowReader): string | undefined {
  const value = reader.text()
  return value === '' ? undefined : value.slice(1)
}

const maxRowChars = 128 * 1024

/** For the row of another node. Undefined: it is malformed. */
export function decodeValidRow(text: string): DeviceRow | undefined {
  if (text.length > maxRowChars) return undefined
  const row = decodeRow(text)
  return encodeRow(row) === text ? row : undefined
}

/** The last time at which the device is known to have been connected. */
export function lastContactMs({ connection, lastMessageMs, disconnects }: DeviceRow): number {
  return Math.max(connection?.atMs ?? 0, lastMessageMs, disconnects[0]?.atMs ?? 0)
}

/** Whether the row only records a removal. */
export function isTombstone(row: DeviceRow): boolean {
  return (
    row.connection === undefined && row.refusal === undefined && row.report === undefined && row.attributes.length === 0
  )
}

/** Whether a gateway has reported for the device since it last had a connection of its own. No client replaces a bridge. */
export function isByTopic({ report, connection }: DeviceRow): boolean {
  return !!report?.gateway && (report.kind === 'bridge' || report.atMs > (connection?.atMs ?? 0))
}
