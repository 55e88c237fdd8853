import { isIPv4, isIPv6, SocketAddress } from 'node:net'
import type { Bytes } from '../../host.ts'
import { proxySignature, proxyWord } from '../../message/proxy-signature.ts'
import { fieldsIn, type ProxiedTls, tlsIn } from './proxy-fields.ts'

export interface PeerAddress {
  readonly address: string
  readonly port: number
}

/**
 * State of a PROXY header.
 *
 * `source` is undefined for the proxy's own connections and for unknown clients: the address is that of the socket then.
 * `rest` are the bytes after the header.
 */
export type ProxyReading =
  | { readonly kind: 'more' }
  | {
      readonly kind: 'read'
      readonly source: PeerAddress | undefined
      readonly tls?: ProxiedTls | undefined
      readonly rest: Bytes
    }
  | { readonly kind: 'fault'; readonly why: string }

/** The longest line of version 1, with its end (haproxy's proxy-protocol.txt, 2.1). */
const maxLineBytes = 107
const fixedBytes = 16
/** Version 2 allows 65,535 bytes. This is enough for the largest address and the extensions of known proxies. */
const maxBodyBytes = 4096

const more: ProxyReading = { kind: 'more' }

/**
 * Decodes the header of the PROXY protocol, version 1 or 2. Use it only for trusted proxies.
 *
 *   bytes in any pieces ─▶ signature, byte by byte ─▶ a line (version 1), or a declared length (version 2) ─▶ source, rest
 *
 * It buffers at most 4,112 bytes, and 107 before version 2 has declared its length. It never throws, and a fault is final.
 */
export class ProxyHeader {
  #held = Buffer.alloc(maxLineBytes)
  #size = 0
  #end: ProxyReading | undefined
  readonly #readsCertificate: boolean

  /** @param readsCertificate false: the values of all extensions are ignored */
  constructor(readsCertificate = false) {
    this.#readsCertificate = readsCertificate
  }

  /** Takes the next bytes of the stream. Do not call it again after `read` or `fault`. */
  receive(chunk: Bytes): ProxyReading {
    let at = 0
    while (this.#end === undefined && at < chunk.length) {
      this.#held[this.#size++] = chunk[at++]!
      this.#end = this.#check(chunk, at)
    }
    return this.#end ?? more
  }

  /** Checks the header after each byte; `at` is the position after it in the chunk. */
  #check(chunk: Bytes, at: number): ProxyReading | undefined {
    const size = this.#size
    const last = this.#held[size - 1]!
    if (this.#held[0] === proxySignature[0]) {
      if (size <= proxySignature.length) return last === proxySignature[size - 1] ? undefined : fault('no PROXY header')
      if (size < fixedBytes) return size === 13 ? unknownCommand(last) : undefined
      const bytes = fixedBytes + this.#held.readUInt16BE(14)
      if (size === fixedBytes) {
        if (bytes > fixedBytes + maxBodyBytes) return fault(`a PROXY header of ${bytes} bytes`)
        this.#held = Buffer.concat([this.#held.subarray(0, size)], Math.max(bytes, size))
      }
      return size < bytes ? undefined : readBinary(this.#held, chunk.subarray(at), this.#readsCertificate)
    }
    if (size <= proxyWord.length) return last === proxyWord[size - 1] ? undefined : fault('no PROXY header')
    if (last === 0x0a) return readLine(this.#held.toString('latin1', 0, size), chunk, at)
    return size < maxLineBytes ? undefined : fault('an unterminated PROXY line')
  }
}

/** `PROXY TCP4 192.0.2.1 198.51.100.2 50000 1883\r\n` (2.1). */
function readLine(line: string, chunk: Bytes, at: number): ProxyReading {
  const rest = chunk.subarray(at)
  if (!line.endsWith('\r\n') || line.indexOf('\r') !== line.length - 2)
    return fault('a PROXY line with an invalid line ending')
  const words = line.slice(0, -2).split(' ')
  // The rest of an UNKNOWN line must be ignored (2.1).
  if (words[1] === 'UNKNOWN') return { kind: 'read', source: undefined, rest }
  const [, family, source = '', destination = '', sourcePort = '', destinationPort = '', ...others] = words
  const isAddress = family === 'TCP4' ? isIPv4 : family === 'TCP6' ? isPlainIPv6 : undefined
  if (isAddress === undefined) return fault('a PROXY line for neither TCP4, TCP6 nor UNKNOWN')
  if (others.length > 0 || !isAddress(source) || !isAddress(destination))
    return fault('a PROXY line with invalid addresses')
  if (!isPort(sourcePort) || !isPort(destinationPort)) return fault('a PROXY line with invalid ports')
  const address = family === 'TCP4' ? source : canonical(source)
  return { kind: 'read', source: { address, port: Number(sourcePort) }, rest }
}

/** A complete header of version 2 (2.2). */
function readBinary(header: Buffer, rest: Bytes, readsCertificate: boolean): ProxyReading {
  const command = header[12]! & 15
  const [family, protocol] = [header[13]! >> 4, header[13]! & 15]
  // LOCAL: a health check of the proxy, whose addresses must be ignored.
  if (command === 0) return { kind: 'read', source: undefined, rest }
  const addressBytes = addressSizes[family]
  if (addressBytes === undefined || protocol > 2) return fault(`PROXY family ${family}, protocol ${protocol}`)
  const body = header.subarray(fixedBytes)
  if (body.length < addressBytes) return fault('a PROXY header that is too short for its addresses')
  const fields = fieldsIn(body.subarray(addressBytes))
  if (!fields) return fault('a PROXY header with invalid lengths')
  const tls = readsCertificate ? tlsIn(fields) : undefined
  if (typeof tls === 'string') return fault(tls)
  return { kind: 'read', source: protocol === 1 ? sourceIn(body, family) : undefined, tls, rest }
}

function sourceIn(body: Buffer, family: number): PeerAddress | undefined {
  if (family === 1) return { address: body.subarray(0, 4).join('.'), port: body.readUInt16BE(8) }
  if (family === 2) return { address: groups(body), port: body.readUInt16BE(32) }
  // Unix sockets and unspecified families have no client address.
  return undefined
}

/** Only version 2 with the commands LOCAL and PROXY exists. */
function unknownCommand(byte: number): ProxyReading | undefined {
  return byte === 0x20 || byte === 0x21 ? undefined : fault(`PROXY version ${byte >> 4}, command ${byte & 15}`)
}

/** Bytes of both addresses and ports by family: unspecified, IPv4, IPv6, Unix. */
const addressSizes: readonly (number | undefined)[] = [0, 12, 36, 216]

function groups(bytes: Buffer): string {
  const texts = Array.from({ length: 8 }, (_, at) => bytes.readUInt16BE(at * 2).toString(16))
  return canonical(texts.join(':'))
}

/** The same text form as in socket addresses. */
function canonical(address: string): string {
  return new SocketAddress({ address, family: 'ipv6' }).address
}

function isPlainIPv6(text: string): boolean {
  return isIPv6(text) && !text.includes('%')
}

function isPort(text: string): boolean {
  return /^(0|[1-9][0-9]{0,4})$/.test(text) && Number(text) <= 65_535
}

function fault(why: string): ProxyReading {
  return { kind: 'fault', why }
}
