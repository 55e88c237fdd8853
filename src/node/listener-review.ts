import type { Steps } from '../base/util/steps.ts'
import type { Log } from '../base/host.ts'
import { Reason } from '../base/message/reason.ts'
import type { ListenSettings } from '../base/platform/net/listen-options.ts'
import { handshakeRemedy } from '../base/platform/tls/handshake-remedy.ts'
import { TlsReview } from '../base/platform/tls/tls-review.ts'
import { hostOf } from '../clients/connections/address.ts'
import { checkClient, type Client } from '../clients/connections/client.ts'
import { remedies } from '../base/message/remedies.ts'

interface Rejection {
  readonly why: string
  readonly remedy: string
  /** The client is still trusted, so its will is published. */
  readonly keepsWill?: true
}

/** @param needsCertificate the client may owe its identity or its permissions to its certificate */
export type ListenerReview = (transport: Client['transport'], needsCertificate: boolean) => Rejection | undefined

/**
 * A listener checks TLS and proxies only when a connection opens. This finds the open ones that new settings would reject.
 * @param before the settings that have accepted them; undefined: they are not known
 */
export function listenerReview(
  before: ListenSettings | undefined,
  after: ListenSettings,
  nowMs: number,
): ListenerReview {
  const { tls, proxies } = after
  const review = tls && new TlsReview(before?.tls, tls, nowMs)
  const requestCert = tls?.settings.requestCert ?? false
  const hasNewProxies = before?.proxies.entries.join() !== proxies.entries.join()
  // Parsing a certificate is expensive.
  const readsCertificates =
    before?.proxies.passCertificates !== proxies.passCertificates ||
    (before.tls?.settings.requestCert ?? false) !== requestCert ||
    review?.checksCertificates
  return (transport, needsCertificate) => {
    const { proxy, psk, handshake } = transport
    if (hasNewProxies && proxies.has(proxy ?? hostOf(transport.remote)) !== (proxy !== undefined))
      return { why: `its address is ${proxy ? 'no longer' : 'now'} that of a trusted proxy`, remedy: remedies.proxy }
    if (psk && tls?.revokes(transport)) return { why: 'the pre-shared key has been revoked', remedy: remedies.psk }
    const certificate = readsCertificates ? transport.certificate : undefined
    if (certificate) {
      if (tls?.revokes(transport)) return { why: 'the certificate has been revoked', remedy: remedies.revoked }
      const isAskedFor = certificate.isProxied ? proxies.passCertificates : requestCert !== false
      if (!isAskedFor && (needsCertificate || requestCert === true))
        return { why: 'the listener no longer accepts its certificate', remedy: remedies.logInAgain }
      const isChecked = certificate.raw && review?.checksCertificates && (needsCertificate || requestCert === true)
      const fault = isChecked ? review.certificateFault(certificate.raw, handshake) : undefined
      if (fault) return { why: `the certificate is no longer accepted: ${fault}`, remedy: handshakeRemedy(fault) }
    } else if (readsCertificates && requestCert === true && !psk)
      return { why: 'the listener now requires a certificate', remedy: remedies.tlsNoClientCertificate }
    const fault = review?.protocolFault(handshake)
    if (fault === undefined) return undefined
    return {
      why: `its TLS version or cipher suite is no longer allowed`,
      remedy: handshakeRemedy(fault),
      keepsWill: true,
    }
  }
}

export function* disconnectRejected(
  clients: readonly Client[],
  rejectionOf: (client: Client) => Rejection | undefined,
  log: Log,
): Steps<void> {
  for (const client of clients) {
    yield
    checkClient(client, () => {
      const rejection = client.state === 'closed' ? undefined : rejectionOf(client)
      if (!rejection) return
      const { why, remedy, keepsWill } = rejection
      log.warn({ client: client.clientId, remote: client.remote }, `disconnected a client: ${why}`)
      if (client.session && !keepsWill) client.session.will = undefined
      client.close(Reason.notAuthorized, why, { remedy })
    })
  }
}
