import { isUtf8 } from 'node:buffer'
import type { ProxiedCertificate } from '../../host.ts'

// The extensions of a PROXY header of version 2 (haproxy's proxy-protocol.txt, 2.2 and 2.2.6).
//
//   field:                type (1) │ length (2) │ value
//   value of PP2_TYPE_SSL: client (1) │ verify (4) │ fields, such as PP2_SUBTYPE_SSL_CN

/** What a proxy says about the certificate of its client: one that it has verified, or why it has not. */
export interface ProxiedTls {
  readonly certificate?: ProxiedCertificate
  readonly certificateFault?: string
}

interface Field {
  readonly type: number
  readonly value: Buffer
}

const sslType = 0x20
const commonNameType = 0x22
const sslFixedBytes = 5
/** `PP2_CLIENT_SSL` */
const usesTls = 1
/** `PP2_CLIENT_CERT_CONN` and `PP2_CLIENT_CERT_SESS`. A resumed session has only the second, and the `verify` of its first handshake. */
const hasCertificate = 2 | 4

/** @returns undefined unless the fields fill the bytes exactly */
export function fieldsIn(bytes: Buffer): readonly Field[] | undefined {
  const fields: Field[] = []
  let at = 0
  while (at + 3 <= bytes.length) {
    const end = at + 3 + bytes.readUInt16BE(at + 1)
    fields.push({ type: bytes[at]!, value: bytes.subarray(at + 3, end) })
    at = end
  }
  return at === bytes.length ? fields : undefined
}

/** @returns undefined if the client has sent no certificate, and a text if the fields are malformed */
export function tlsIn(fields: readonly Field[]): ProxiedTls | string | undefined {
  const [ssl, second] = valuesOf(fields, sslType)
  if (!ssl) return undefined
  if (second) return 'a PROXY header with several PP2_TYPE_SSL fields'
  const inner = ssl.length < sslFixedBytes ? undefined : fieldsIn(ssl.subarray(sslFixedBytes))
  if (!inner) return 'a PROXY header with invalid lengths in PP2_TYPE_SSL'
  const [name, secondName] = valuesOf(inner, commonNameType)
  if (secondName) return 'a PROXY header with several common names'
  const [client, verify] = [ssl[0]!, ssl.readUInt32BE(1)]
  // HAProxy also sends a `verify` of 0 for a client without a certificate, although the specification says otherwise.
  if (!(client & usesTls && client & hasCertificate))
    return name && { certificateFault: 'the PROXY header has a name, but not the flags of a certificate' }
  if (verify !== 0) return { certificateFault: `the proxy reports the verification error ${verify}` }
  // With replacement characters, different names would become the same user.
  if (name && !isUtf8(name)) return 'a PROXY header with a common name that is not UTF-8'
  return { certificate: { isProxied: true, subject: name ? { CN: name.toString() } : {}, authorized: true } }
}

function valuesOf(fields: readonly Field[], wanted: number): readonly Buffer[] {
  return fields.filter(({ type }) => type === wanted).map(({ value }) => value)
}
