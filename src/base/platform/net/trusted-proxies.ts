import { isIP, type Socket } from 'node:net'
import { AddressRanges } from './address-ranges.ts'
import type { ProxiedTls } from './proxy-fields.ts'
import { type PeerAddress, ProxyHeader } from './proxy-header.ts'

/** Addresses and networks (`10.0.0.0/8`) of proxies whose statements about client addresses are trusted. */
export class TrustedProxies extends AddressRanges {
  /** They end TLS, and the names of certificates in their headers are trusted too. */
  readonly passCertificates: boolean

  /** @throws when an entry is neither an address nor a network */
  constructor(entries: readonly string[], passCertificates = false) {
    super(entries)
    this.passCertificates = passCertificates
  }

  /**
   * The client address in `X-Forwarded-For`: the last entry that is not a trusted proxy, because clients can forge the ones
   * before it. Undefined when it is not an address.
   */
  forwardedFor(header: string | undefined): PeerAddress | undefined {
    const hops = (header ?? '').split(',').map(addressIn).reverse()
    const at = hops.findIndex((address) => address === undefined || !this.has(address))
    const client = hops.at(at)
    return client === undefined ? undefined : { address: client, port: 0 }
  }
}

/** `192.0.2.1`, `192.0.2.1:50000`, `2001:db8::1`, `[2001:db8::1]:50000`. */
function addressIn(hop: string): string | undefined {
  const text = hop.trim()
  const bare = /^\[(.*)\](?::\d+)?$/.exec(text)?.[1] ?? (isIP(text) ? text : text.replace(/:\d+$/, ''))
  return isIP(bare) && !bare.includes('%') ? bare : undefined
}

/** Result of reading the first bytes of a trusted proxy. */
export type ProxyResult =
  | { readonly kind: 'header'; readonly source: PeerAddress | undefined; readonly tls?: ProxiedTls | undefined }
  | { readonly kind: 'fault'; readonly why: string }
  /** No PROXY header, where it is optional. */
  | { readonly kind: 'none' }

/**
 * Reads the PROXY header that a trusted proxy sends first. Afterwards the socket is paused, and the bytes after the header
 * are back in its buffer.
 * @param optional an HTTP request may follow without the header
 */
export function readProxyHeader(
  socket: Socket,
  proxies: TrustedProxies,
  optional: boolean,
  then: (result: ProxyResult) => void,
): void {
  const take = proxyHeaderReader(proxies, optional, (result, rest) => {
    socket.off('data', take).pause()
    if (rest.length > 0) socket.unshift(rest)
    then(result)
  })
  socket.on('data', take)
}

/** @param done gets the bytes after the header @returns a function that takes each chunk until then */
export function proxyHeaderReader(
  proxies: TrustedProxies,
  optional: boolean,
  done: (result: ProxyResult, rest: Uint8Array) => void,
): (chunk: Uint8Array) => void {
  const header = new ProxyHeader(proxies.passCertificates)
  let begun = false
  return (chunk) => {
    if (!begun && optional && chunk[0] !== 0x50 && chunk[0] !== 0x0d) return done({ kind: 'none' }, chunk)
    begun = true
    const reading = header.receive(chunk)
    if (reading.kind === 'read') done({ kind: 'header', source: reading.source, tls: reading.tls }, reading.rest)
    else if (reading.kind === 'fault') done(reading, new Uint8Array(0))
  }
}

export interface AdminProxy {
  readonly addresses: readonly string[]
  /** In lower case. Undefined: the proxy authenticates nobody. */
  readonly userHeader: string | undefined
  /** In lower case. Present exactly with `userHeader`. */
  readonly groupsHeader: string | undefined
  readonly groupsSeparator: string
}
