import type { PeerCertificate, TlsCertificate } from '../../base/host.ts'
import { remedies } from '../../base/message/remedies.ts'
import { timeText } from '../../base/platform/host.ts'
import { handshakeRemedy } from '../../base/platform/tls/handshake-remedy.ts'
import type { RefusalReport } from './events.ts'

type Problem = Pick<RefusalReport, 'detail' | 'remedy'>

/** An MQTT client was rejected before authentication. A configured CA has signed its certificate, which names `user`. */
export interface CertificateRefusal extends Problem {
  readonly user: string
  readonly certificate: PeerCertificate
  /** Undefined: the client was rejected before its CONNECT. */
  readonly clientId: string | undefined
  readonly remote: string
}

/** @param fault the error of the verification. The dates come first, because the socket engines report different ones of several errors */
export function certificateProblem(fault: string, certificate: TlsCertificate, wallMs: number): Problem {
  const [fromMs, toMs] = [Date.parse(certificate.valid_from), Date.parse(certificate.valid_to)]
  if (toMs <= wallMs)
    return { detail: `the certificate expired at ${timeText(toMs)}`, remedy: remedies.certificateExpired }
  if (fromMs > wallMs)
    return {
      detail: `the certificate is not valid before ${timeText(fromMs)}`,
      remedy: remedies.certificateNotYetValid,
    }
  const what = fault === 'CERT_REVOKED' ? 'is revoked by a CRL' : `has failed verification: ${fault}`
  return { detail: `the certificate or its CA ${what}`, remedy: handshakeRemedy(fault) }
}
