import type { Duplex } from 'node:stream'
import type { TlsOptions, TLSSocket } from 'node:tls'
import type { PeerPsk } from '../../host.ts'

/** Pre-shared keys of a listener (RFC 4279). */
export interface PskSettings {
  readonly keys: PskKeys
  /** Sent to clients of TLS 1.2. */
  readonly hint?: string
}

/** The keys of a file. They are in private fields, so that no log or JSON can show them. */
export class PskKeys {
  readonly #keys: ReadonlyMap<string, string>

  /** @param keys in lower-case hexadecimal, by identity */
  constructor(keys: ReadonlyMap<string, string>) {
    this.#keys = keys
  }

  identities(): Iterable<string> {
    return this.#keys.keys()
  }

  /** Whether the identity of a connection still has the key of its handshake. */
  accepts(psk: PeerPsk): boolean {
    return psk instanceof OfferedKey && psk.equals(this.#keys.get(psk.identity))
  }

  /** Gives TLS the key for the identity that a client names. Null: there is none. */
  offer(socket: TLSSocket, identity: string): Buffer | null {
    const key = this.#keys.get(identity)
    if (key === undefined) return null
    offered.set(socket, new OfferedKey(identity, key))
    return Buffer.from(key, 'hex')
  }
}

class OfferedKey implements PeerPsk {
  readonly identity: string
  readonly #key: string

  constructor(identity: string, key: string) {
    this.identity = identity
    this.#key = key
  }

  equals(key: string | undefined): boolean {
    return key === this.#key
  }
}

const offered = new WeakMap<Duplex, OfferedKey>()

/** The key that a completed handshake has used; undefined: it has used none. */
export function usedPsk(socket: Duplex): PeerPsk | undefined {
  const key = offered.get(socket)
  if (key === undefined) return undefined
  // In TLS 1.3, OpenSSL asks for the key, and goes on with the certificate if the cipher suite has another hash than SHA-256.
  // It reports a used key as a resumed session. That is unambiguous only because these listeners resume no sessions.
  const secure = socket as TLSSocket
  return secure.getProtocol() === 'TLSv1.2' || secure.isSessionReused() ? key : undefined
}

/** Node.js takes these options only when it creates a server. @param current the settings after the last reload */
export function pskOptions(current: () => PskSettings | undefined): TlsOptions {
  const psk = current()
  if (!psk) return {}
  return {
    pskCallback: (socket, identity) => current()?.keys.offer(socket, identity) ?? null,
    ...(psk.hint !== undefined && { pskIdentityHint: psk.hint }),
  }
}

/**
 * For TLS 1.2, with forward secrecy first. They go before the suites with a certificate, because a client offers them only if it has
 * a key. Many modems have only a suite with CBC or CCM.
 */
export const pskCiphers =
  'kECDHEPSK+CHACHA20:kECDHEPSK+AES:kPSK+AESGCM:kPSK+CHACHA20:kPSK+AES:kDHEPSK+AESGCM:kDHEPSK+CHACHA20:kDHEPSK+AES'

/** For TLS 1.3, where a key works only with SHA-256. The last suite is for clients that use the certificate. */
export const pskSuites =
  'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_CCM_SHA256:TLS_AES_128_CCM_8_SHA256:TLS_AES_256_GCM_SHA384'
