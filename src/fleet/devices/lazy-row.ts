import type { Validity } from '../../clients/connections/certificate-facts.ts'
import type { DeviceDisconnect } from './device.ts'
import { RowReader } from './row-reader.ts'
import {
  credentialsIn,
  type DeviceRow,
  readAttribute,
  readDisconnect,
  readPresence,
  readRefusal,
  readReport,
  readValue,
  type RowAttribute,
  type RowConnection,
  type RowPresence,
  type RowRefusal,
  type RowReport,
} from './row.ts'
import type { AuthenticationMethod } from './states.ts'

/** As the result of `decodeRow`, but the getters decode what a walk over all devices rarely reads. A spread omits those. */
export class LazyRow implements DeviceRow {
  readonly isEstablished: boolean
  readonly lastMessageMs: number
  readonly connection: RowConnection | undefined
  readonly refusal: RowRefusal | undefined
  readonly report: RowReport | undefined
  readonly #text: string
  readonly #accountAt: number
  readonly #firstConnectAt: number
  readonly #firstDeniedAt: number
  readonly #disconnectsAt: number
  readonly #attributesAt: number

  constructor(text: string) {
    const reader = new RowReader((this.#text = text), 0)
    reader.skipPart()
    this.#accountAt = reader.at
    reader.skipField()
    this.isEstablished = reader.flag()
    this.#firstConnectAt = reader.at
    reader.skipPart()
    this.lastMessageMs = reader.time()
    this.#firstDeniedAt = reader.at
    for (let left = 3; left > 0; left--) reader.skipPart()
    this.connection = reader.skipEmptyField() ? undefined : new LazyConnection(text, reader)
    this.#disconnectsAt = reader.at
    reader.skipField()
    this.refusal = reader.skipEmptyField() ? undefined : readRefusal(reader)
    this.#attributesAt = reader.at
    // The attributes, the credentials and the presence.
    for (let left = 3; left > 0 && reader.at < text.length; left--) reader.skipField()
    this.report = readReport(reader)
  }

  get removedMs(): number {
    return partAt(this.#text, 0).time()
  }

  get account(): string {
    return partAt(this.#text, this.#accountAt).text()
  }

  get firstConnectMs(): number {
    return partAt(this.#text, this.#firstConnectAt).time()
  }

  get firstDeniedMs(): number {
    return partAt(this.#text, this.#firstDeniedAt).time()
  }

  get silentEventMs(): number {
    return partAt(this.#text, this.#firstDeniedAt, 1).time()
  }

  get activeEventMs(): number {
    return partAt(this.#text, this.#firstDeniedAt, 2).time()
  }

  get disconnects(): readonly DeviceDisconnect[] {
    return partAt(this.#text, this.#disconnectsAt).list(readDisconnect)
  }

  get attributes(): readonly RowAttribute[] {
    return partAt(this.#text, this.#attributesAt).list(readAttribute)
  }

  get presence(): RowPresence | undefined {
    const reader = partAt(this.#text, this.#attributesAt)
    // The attributes and the credentials.
    for (let left = 2; left > 0; left--) reader.skipField()
    return readPresence(reader)
  }

  /** The value of one attribute. */
  attribute(name: string): string | undefined {
    const reader = partAt(this.#text, this.#attributesAt)
    if (reader.skipEmptyField()) return undefined
    do {
      reader.skipPart()
      if (reader.matches(name)) return readValue(reader)
      reader.skipPart()
    } while (reader.hasPart)
    return undefined
  }
}

const fieldsBefore = { connection: 8, attributes: 11, report: 14 } as const

/** The text of a row's attributes, which is cheaper to compare than their values. */
export function attributesIn(text: string): string {
  const reader = fieldAt(text, fieldsBefore.attributes)
  const start = reader.at
  reader.skipField()
  return text.slice(start, reader.at - 1)
}

/** The `RowReport.gateway` of a row. Empty: it has none. */
export function gatewayIn(text = ''): string {
  // A report is the last field, and most rows end with an empty one, or with the two characters of an authentication method.
  if (text === '' || text.charCodeAt(text.length - 1) === 1 || text.charCodeAt(text.length - 3) === 1) return ''
  return fieldAt(text, fieldsBefore.report).text()
}

/** Whether a row has a gateway, and no connection of its own. */
export function isOnlyReported(text: string): boolean {
  return gatewayIn(text) !== '' && fieldAt(text, fieldsBefore.connection).skipEmptyField()
}

function fieldAt(text: string, skipped: number): RowReader {
  const reader = new RowReader(text, 0)
  for (let left = skipped; left > 0 && reader.at < text.length; left--) reader.skipField()
  return reader
}

class LazyConnection implements RowConnection {
  readonly isOpen: boolean
  readonly isTool: boolean
  readonly #text: string
  readonly #start: number
  readonly #clientAt: number

  /** @param reader is at the start of the field, and moves to its end */
  constructor(text: string, reader: RowReader) {
    this.#text = text
    this.#start = reader.at
    for (let left = 4; left > 0; left--) reader.skipPart()
    this.isOpen = reader.flag()
    this.isTool = reader.flag()
    this.#clientAt = reader.at
    reader.skipField()
  }

  get stampMs(): number {
    return this.#part(0).time()
  }

  get atMs(): number {
    return this.#part(1).time()
  }

  get run(): number {
    return this.#part(2).time()
  }

  get node(): string {
    return this.#part(3).text()
  }

  get client(): string {
    return partAt(this.#text, this.#clientAt).text()
  }

  get remote(): string {
    return partAt(this.#text, this.#clientAt, 1).text()
  }

  get groups(): readonly string[] {
    return partAt(this.#text, this.#clientAt, 2).rest((reader) => reader.text())
  }

  get newPasswordOf(): string | undefined {
    return credentialsIn(this.#credentials).newPasswordOf
  }

  get certificate(): Validity | undefined {
    return credentialsIn(this.#credentials).certificate
  }

  get authentication(): AuthenticationMethod | undefined {
    return credentialsIn(this.#credentials).authentication
  }

  get fingerprint(): string | undefined {
    return credentialsIn(this.#credentials).fingerprint
  }

  get earlier(): string | undefined {
    return credentialsIn(this.#credentials).earlier
  }

  get #credentials(): string {
    const reader = this.#part(0)
    // The connection, the disconnects, the refusal and the attributes.
    for (let left = 4; left > 0; left--) reader.skipField()
    return reader.text()
  }

  #part(skipped: number): RowReader {
    return partAt(this.#text, this.#start, skipped)
  }
}

function partAt(text: string, at: number, skipped = 0): RowReader {
  const reader = new RowReader(text, at)
  for (let left = skipped; left > 0; left--) reader.skipPart()
  return reader
}
