import mqttPacket, { type IConnectPacket, type Packet, type Parser } from 'mqtt-packet'
import { assert } from '../base/message/reason.ts'

/** The type declarations of mqtt-packet omit `bridgeMode`. */
export type ParsedConnect = IConnectPacket & { readonly bridgeMode?: boolean }

/**
 * Runs mqtt-packet on complete packets that have passed `PacketChecker`. All connections share the parsers, so an idle
 * connection needs no memory for one. Buffers in a result are views of the frame.
 */
export class PacketParser {
  /** Indexed by protocol version. A parser adopts the version of each CONNECT it reads, so CONNECT has its own at index 0. */
  readonly #parsers: (Parser | undefined)[] = []
  #result: Packet | Error | undefined = undefined

  connect(frame: Uint8Array): ParsedConnect {
    return this.parse(frame, 0) as ParsedConnect
  }

  /** Parses a packet other than CONNECT. A failure is a bug in the checks, and closes only the sender's connection. */
  parse(frame: Uint8Array, version: number): Packet {
    const parser = this.#parsers[version] ?? this.#create(version)
    // The parser is put back only after a success, so an error or leftover bytes cannot affect the next client.
    this.#parsers[version] = undefined
    const unreadBytes = parser.parse(frame as Buffer)
    const result = this.#result
    this.#result = undefined
    if (result instanceof Error) assert(false, `mqtt-packet rejected a checked packet: ${result.message}`)
    assert(result !== undefined && unreadBytes === 0, 'mqtt-packet must receive one complete packet')
    this.#parsers[version] = parser
    return result
  }

  #create(protocolVersion: number): Parser {
    this.#result = undefined
    const parser = mqttPacket.parser({ protocolVersion })
    parser.on('packet', (packet) => (this.#result = packet))
    parser.on('error', (error: Error) => (this.#result = error))
    return parser
  }
}
