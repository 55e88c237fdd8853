import type { KeyPair, TlsSettings } from './contexts.ts'
import { certificatesIn } from './expiry.ts'
import { keyPairsOf } from './key-pairs.ts'

// A certificate does not say whether its issuer is a root, which clients have, or an intermediate, which the broker must send.
// The issuer is known to be an intermediate if the certificate is a public one, or if an earlier file has shown it.

/** The identifier of the extension with signed certificate timestamps (RFC 6962, 3.3), as DER. Public authorities add it. */
const timestampsId = Buffer.from('060a2b06010401d679020402', 'hex')

export const chainRemedy =
  "put the certificate and then its chain in the file, as in certbot's fullchain.pem; the broker loads it automatically"

/** The issuer of a certificate that a listener presents. */
interface Issuer {
  readonly name: string
  /** What the files of the listener have under that name. A self-signed certificate is its own root. */
  readonly found: 'intermediate' | 'root' | 'nothing'
  /** Public authorities never sign the certificate of a server with their root. */
  readonly isPublic: boolean
}

/** The warning for a certificate of a public authority without its chain. */
export function chainWarnings(pair: KeyPair, settings: TlsSettings): string[] {
  const issuer = issuerOf(pair, settings)
  return issuer?.found === 'nothing' && issuer.isPublic ? [`${missingText(pair, issuer)}; ${chainRemedy}`] : []
}

/** Follows the certificates of one listener through renewals and reloads, to find those that have lost their chain. */
export class ServedChains {
  /** The name of the last intermediate, by the host names of a certificate. The default certificate has none. */
  readonly #intermediates = new Map<string, string>()
  #lost: readonly string[] = []

  /** A text for each file in use that has lost its chain. */
  get lost(): readonly string[] {
    return this.#lost
  }

  use(settings: TlsSettings): void {
    const lost: string[] = []
    for (const pair of keyPairsOf(settings)) {
      const hosts = pair.hosts.join()
      const issuer = issuerOf(pair, settings)
      const previous = this.#intermediates.get(hosts)
      if (issuer?.found === 'intermediate') this.#intermediates.set(hosts, issuer.name)
      if (issuer?.found !== 'nothing' || previous === undefined) continue
      // Any other issuer may be a private root.
      if (issuer.isPublic || issuer.name === previous) lost.push(missingText(pair, issuer))
    }
    this.#lost = lost
  }
}

function issuerOf({ cert }: KeyPair, { ca }: TlsSettings): Issuer | undefined {
  const chain = certificatesIn(cert)
  const [own] = chain
  if (own === undefined) return undefined
  // OpenSSL takes the chain from `ca` if the file has only one certificate.
  const candidates = ca && chain.length === 1 ? [own, ...certificatesIn(ca)] : chain
  const issuer = candidates.find(({ subject }) => subject === own.issuer)
  const found = issuer === undefined ? 'nothing' : issuer.subject === issuer.issuer ? 'root' : 'intermediate'
  return { name: own.issuer, found, isPublic: own.raw.includes(timestampsId) }
}

function missingText({ cert }: KeyPair, { name }: Issuer): string {
  const issuer = name.replaceAll('\n', ', ')
  return `${cert.file} is missing the intermediate certificate ${issuer}, so clients that have only the root certificate cannot connect`
}
