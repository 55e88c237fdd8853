import 'reflect-metadata'
import { generate } from 'selfsigned'
import type { TlsSettings } from '../../src/node/config/listener.ts'

/** PEM texts: a self-signed certificate for 127.0.0.1, and a client certificate that it signed. */
export interface Certificates {
  readonly cert: string
  readonly key: string
  readonly clientCert: string
  readonly clientKey: string
}

export async function makeCertificates(commonName = 'test'): Promise<Certificates> {
  const made = await generate([{ name: 'commonName', value: commonName }], {
    keyType: 'ec',
    algorithm: 'sha256',
    clientCertificate: { cn: 'device' },
    extensions: [
      { name: 'basicConstraints', cA: true },
      { name: 'subjectAltName', altNames: [{ type: 7, ip: '127.0.0.1' }] },
    ],
  })
  return { cert: made.cert, key: made.private, clientCert: made.clientcert!, clientKey: made.clientprivate! }
}

export type KeyPairText = Pick<Certificates, 'cert' | 'key'>

/** A certificate that is valid between two days, counted from now. Without an issuer, it is a self-signed authority. */
export async function datedCertificate(
  name: string,
  fromDay: number,
  toDay: number,
  issuer?: KeyPairText,
  isAuthority = issuer === undefined,
): Promise<KeyPairText> {
  const dateOf = (day: number): Date => new Date(Date.now() + day * 86_400_000)
  const made = await generate([{ name: 'commonName', value: name }], {
    keyType: 'ec',
    algorithm: 'sha256',
    notBeforeDate: dateOf(fromDay),
    notAfterDate: dateOf(toDay),
    extensions: [{ name: 'basicConstraints', cA: isAuthority }],
    ...(issuer && { ca: issuer }),
  })
  return { cert: made.cert, key: made.private }
}

/** Listener settings that use these certificates. */
export function listenerTls({ cert, key }: KeyPairText, requestCert = false): TlsSettings {
  const file = (pem: string) => ({ file: 'in memory', pem })
  return { cert: file(cert), key: file(key), requestCert, ...(requestCert && { ca: file(cert) }) }
}
