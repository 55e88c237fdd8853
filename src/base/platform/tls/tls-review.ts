import { X509Certificate } from 'node:crypto'
import type { Bytes, PeerHandshake } from '../../host.ts'
import { attempt } from '../../util/attempt.ts'
import { parsedCertificate } from '../identity/parsed-certificate.ts'
import type { TlsContexts } from './contexts.ts'
import { suiteIdsOf } from './handshakes.ts'
import { certificates } from './trust.ts'

/** Repeats the checks of a TLS handshake for open connections, with new settings. Faults have the names that OpenSSL gives them. */
export class TlsReview {
  /** False: the new settings accept every certificate that the previous ones accepted. */
  readonly checksCertificates: boolean
  readonly #before: TlsContexts | undefined
  readonly #after: TlsContexts
  readonly #nowMs: number
  readonly #previousCas: readonly X509Certificate[]
  readonly #cas: readonly X509Certificate[]
  readonly #suites = new Map<string, boolean>()
  readonly #sent = new WeakMap<PeerHandshake, readonly X509Certificate[]>()

  /** @param before the settings that have accepted the connections; undefined: they are not known */
  constructor(before: TlsContexts | undefined, after: TlsContexts, nowMs: number) {
    this.#before = before
    this.#after = after
    this.#nowMs = nowMs
    this.#previousCas = casOf(before)
    this.#cas = casOf(after)
    const lists = (tls?: TlsContexts) => [tls?.settings.crlScope, tls?.settings.crl?.map(({ pem }) => pem)].join()
    const isCaRemoved = this.#previousCas.some((ca) => !includes(this.#cas, ca))
    this.checksCertificates =
      !before || isCaRemoved || (after.settings.crl !== undefined && lists(before) !== lists(after))
  }

  /** Why the TLS version or the cipher suite of a connection is no longer allowed. */
  protocolFault(handshake: PeerHandshake | undefined): string | undefined {
    const suite = handshake?.suite
    if (suite === undefined) return undefined
    const { minVersion, ciphers } = this.#after.settings
    if (minVersion) return 'unsupported protocol'
    if (this.#before && this.#before.settings.ciphers === ciphers) return undefined
    if (!this.#suites.has(suite))
      this.#suites.set(suite, suiteIdsOf(this.#after.options.ciphers!).includes(suiteIdsOf(`${suite}:@SECLEVEL=0`)[0]!))
    return this.#suites.get(suite) ? undefined : 'no shared cipher'
  }

  /** Why a certificate (DER) that was verified in a handshake would now be rejected. */
  certificateFault(der: Bytes, handshake: PeerHandshake | undefined): string | undefined {
    const chain = this.#chainOf([parsedCertificate(der)], this.#sentIn(handshake))
    if (!chain) return 'UNABLE_TO_VERIFY_LEAF_SIGNATURE'
    const faultsWith = (tls: TlsContexts | undefined) =>
      (tls?.settings.crlScope === 'client' ? chain.slice(0, 1) : chain).map((one) => tls?.listFault(one, this.#nowMs))
    // A list that starts in the future, or that had already expired, must not cost a fleet its connections.
    const isExcused = (fault: string): boolean =>
      fault === 'CRL_NOT_YET_VALID' || (fault === 'CRL_HAS_EXPIRED' && faultsWith(this.#before).includes(fault))
    return faultsWith(this.#after).find((fault) => fault !== undefined && !isExcused(fault))
  }

  /** Extends a chain to a root in `ca`. As in OpenSSL, configured CAs go before those that the client has sent. */
  #chainOf(
    chain: readonly X509Certificate[],
    sent: readonly X509Certificate[],
  ): readonly X509Certificate[] | undefined {
    const last = chain.at(-1)!
    if (last.subject === last.issuer && includes(this.#cas, last)) return chain
    const isIssuer = (one: X509Certificate): boolean =>
      last.checkIssued(one) && !includes(chain, one) && this.#isUsable(one) && last.verify(one.publicKey)
    const issuer = this.#cas.find(isIssuer) ?? sent.find(isIssuer)
    return issuer && this.#chainOf([...chain, issuer], sent)
  }

  /** Only a new CA is rejected for its dates: the expiry of another one is not an effect of the new settings. */
  #isUsable(ca: X509Certificate): boolean {
    const isValid = Date.parse(ca.validFrom) <= this.#nowMs && this.#nowMs < Date.parse(ca.validTo)
    return isValid || includes(this.#previousCas, ca) || !includes(this.#cas, ca)
  }

  #sentIn(handshake: PeerHandshake | undefined): readonly X509Certificate[] {
    if (!handshake) return []
    return this.#sent.getOrInsertComputed(handshake, ({ issuers, includesOwnCas }) => {
      const all = issuers.map((text) => new X509Certificate(Buffer.from(text, 'base64')))
      return includesOwnCas ? all.filter((ca) => !includes(this.#previousCas, ca)) : all
    })
  }
}

function casOf(tls: TlsContexts | undefined): X509Certificate[] {
  return (tls?.settings.ca?.pem.match(certificates) ?? []).flatMap(
    (pem) => attempt(() => new X509Certificate(pem)) ?? [],
  )
}

function includes(list: readonly X509Certificate[], { raw }: X509Certificate): boolean {
  return list.some((one) => one.raw.equals(raw))
}
