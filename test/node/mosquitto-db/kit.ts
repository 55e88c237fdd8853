/** The machines and formats for which files are written. */
export const layouts = {
  'format 6, 64-bit or ARM': { format: 6, align: 8, isBigEndian: false },
  'format 6, 32-bit x86': { format: 6, align: 4, isBigEndian: false },
  'format 6, big-endian': { format: 6, align: 8, isBigEndian: true },
  'format 5': { format: 5, align: 8, isBigEndian: false },
} as const

export const State = { waitForPuback: 3, waitForPubrec: 5, waitForPubrel: 7, waitForPubcomp: 9, queued: 11 } as const

/** Ids of Mosquitto 2.1 do not fit into a double. */
const firstId = 0x7000_0000_0000_0000n

const u16 = (...values: number[]): Buffer => Buffer.from(values.flatMap((value) => [value >> 8, value & 255]))
const u32 = (value: number): Buffer => u16(value >>> 16, value & 0xffff)
const bytes = (...values: number[]): Buffer => Buffer.from(values)
const size = (text: string): number => Buffer.byteLength(text)

/** Writes a mosquitto.db, also one that the installed Mosquitto cannot write. */
export class DbWriter {
  readonly parts: Buffer[]
  readonly #layout: (typeof layouts)[keyof typeof layouts]

  constructor(layout: keyof typeof layouts = 'format 6, 64-bit or ARM') {
    const { format, align } = (this.#layout = layouts[layout])
    this.parts = [Buffer.concat([Buffer.from('\x00\xb5\x00mosquitto db', 'latin1'), u32(0), u32(format)])]
    this.#record(1, this.#u64(1000n), bytes(1, 8), Buffer.alloc(align - 2))
  }

  get bytes(): Buffer {
    return Buffer.concat(this.parts)
  }

  message(id: number, topic: string, payload: string, { qos = 2, retain = false, expiresAt = 0 } = {}): this {
    const lengths = [u32(size(payload)), u16(1, 3, 0, size(topic), 1883), bytes(qos, +retain)]
    return this.#record(2, this.#id(id), this.#u64(BigInt(expiresAt)), ...lengths, 'pub', topic, payload)
  }

  client(clientId: string, { user = '', interval = 0xffff_ffff, endsAt = 0, port = 1883 } = {}): this {
    const { format, align } = this.#layout
    const start = [this.#u64(BigInt(endsAt)), u32(interval), u16(0, size(clientId))]
    if (format === 5) return this.#record(6, ...start, clientId)
    return this.#record(6, ...start, u16(port, size(user)), Buffer.alloc(align - 4), clientId, user)
  }

  queued(clientId: string, id: number, packetId: number, qos = 1, state: number = State.queued): this {
    const flags = bytes(qos, state, 0, state === State.waitForPubrel ? 0 : 1)
    return this.#record(3, this.#id(id), u16(packetId, size(clientId)), flags, clientId)
  }

  subscription(clientId: string, filter: string, qos = 2, options = 0, id = 0): this {
    return this.#record(5, u32(id), u16(size(clientId), size(filter)), bytes(qos, options, 0, 0), clientId, filter)
  }

  retained(id: number): this {
    return this.#record(4, this.#id(id))
  }

  #id(id: number): Buffer {
    return this.#u64(firstId + BigInt(id))
  }

  #u64(value: bigint): Buffer {
    const buffer = Buffer.alloc(8)
    buffer.writeBigUInt64BE(value)
    return this.#layout.isBigEndian ? buffer : buffer.reverse()
  }

  #record(type: number, ...fields: (Buffer | string)[]): this {
    const body = Buffer.concat(fields.map((field) => Buffer.from(field)))
    this.parts.push(Buffer.concat([u32(type), u32(body.length), body]))
    return this
  }
}
