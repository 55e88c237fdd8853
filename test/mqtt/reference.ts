import mqttPacket, { type Packet } from 'mqtt-packet'

// Decodes with mqtt-packet, one frame at a time, because it reads beyond the end of a short packet.

/** A frame, and its packet as decoded by mqtt-packet. */
export interface Frame {
  /** 3, 4 or 5; undefined when CONNECT must come first. */
  readonly version: number | undefined
  readonly bytes: Uint8Array
  /** Position of its content; 0 while the header is incomplete. */
  readonly body: number
  /** Length of the frame according to its header. Larger than `bytes` when the frame is incomplete. */
  readonly total: number
  /** Undefined when mqtt-packet refuses it. */
  readonly packet: Packet | undefined
  /** Number of bytes that mqtt-packet has read from `body` on. */
  readonly read: number
}

/** Splits bytes into frames by their headers. `total` is Infinity for an invalid length. */
export function cut(bytes: Uint8Array): Pick<Frame, 'bytes' | 'body' | 'total'>[] {
  const frames: Pick<Frame, 'bytes' | 'body' | 'total'>[] = []
  for (let at = 0; at < bytes.length;) {
    let length = 0
    let body = at + 1
    let more = true
    for (let scale = 1; more && body < bytes.length && scale < 128 ** 4; scale *= 128) {
      const byte = bytes[body++]!
      length += (byte & 127) * scale
      more = byte > 127
    }
    const total = more ? Infinity : body - at + length
    frames.push({ bytes: bytes.subarray(at, Math.min(bytes.length, at + total)), body: more ? 0 : body - at, total })
    at += total
  }
  return frames
}

let parser = newParser()
let found: { packet: Packet; read: number } | undefined
let failed = false

/** Decodes one complete frame with mqtt-packet. */
export function reference(
  bytes: Uint8Array,
  version: number | undefined,
): { packet: Packet; read: number } | undefined {
  found = undefined
  let whole = false
  parser.settings = version === undefined ? {} : { protocolVersion: version }
  try {
    whole = parser.parse(bytes) === 0
  } catch {
    // mqtt-packet throws when it reads beyond the end.
  }
  if (!whole) parser = newParser()
  return found
}

/** Whether mqtt-packet refuses a frame before it is complete. */
export function refusedEarly(bytes: Uint8Array): boolean {
  failed = false
  newParser().parse(bytes)
  return failed
}

interface Parser {
  settings: { protocolVersion?: number }
  _pos: number
  parse(bytes: Uint8Array): number
  on(event: 'packet' | 'error', listener: (what: Packet) => void): void
}

function newParser(): Parser {
  const fresh = mqttPacket.parser() as unknown as Parser
  fresh.on('packet', (packet) => (found = { packet, read: fresh._pos }))
  fresh.on('error', () => (failed = true))
  return fresh
}

/** Decodes a property block without its length with mqtt-packet. */
export function decodeProperties(block: Uint8Array | undefined): object | undefined {
  if (block === undefined) return undefined
  const length = block.length
  const prefix =
    length < 128
      ? [length]
      : length < 16_384
        ? [(length & 127) | 128, length >> 7]
        : [(length & 127) | 128, ((length >> 7) & 127) | 128, length >> 14]
  const content = 3 + prefix.length + length
  const header = [0x30, (content & 127) | 128, ((content >> 7) & 127) | 128, content >> 14, 0, 1, 0x61]
  return (reference(Buffer.concat([Buffer.from([...header, ...prefix]), block]), 5)!.packet as { properties?: object })
    .properties
}
