// An ECDSA signature (r, s) is also valid as (r, n - s), where n is the order of the curve. So anybody can turn a certificate with
// such a signature into one other valid certificate, which has another fingerprint.

import { contentOf, elementsOf, sequenceTag } from './der.ts'

/** Of P-256, P-384 and P-521. */
const curveOrders = [
  0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n,
  0xffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973n,
  (1n << 521n) - 0x5ae79787c40d069948033feb708f65a2fc44a36477663b851449048e16ec79bf7n,
]

/** 1.2.840.10045.4, with which the identifiers of ECDSA begin. */
const ecdsa = Buffer.from('2a8648ce3d04', 'hex')
const Tag = { integer: 0x02, bitString: 0x03, sequence: sequenceTag } as const

/** The certificate with the other form of its signature, in DER. Undefined: it is not signed with ECDSA. @param der verified by TLS */
export function signatureTwin(der: Uint8Array): Buffer | undefined {
  const [signed, algorithm, signature] = elementsOf(Buffer.from(der))
  if (!contentOf(contentOf(algorithm!)).subarray(0, ecdsa.length).equals(ecdsa)) return undefined
  // The first byte of a bit string counts its unused bits.
  const [r, s] = elementsOf(contentOf(signature!).subarray(1)).map((item) =>
    BigInt(`0x${contentOf(item).toString('hex')}`),
  )
  const order = curveOrders.find((order) => r! < order && s! < order)
  if (order === undefined) return undefined
  const pair = encoded(Tag.sequence, integer(r!), integer(order - s!))
  return encoded(Tag.sequence, signed!, algorithm!, encoded(Tag.bitString, Buffer.of(0), pair))
}

function encoded(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts)
  const length = bytesOf(BigInt(content.length))
  const head = content.length < 0x80 ? Buffer.of(tag) : Buffer.of(tag, 0x80 + length.length)
  return Buffer.concat([head, length, content])
}

/** A leading zero keeps it positive. */
function integer(value: bigint): Buffer {
  const bytes = bytesOf(value)
  return encoded(Tag.integer, Buffer.alloc(bytes[0]! >> 7), bytes)
}

function bytesOf(value: bigint): Buffer {
  const hex = value.toString(16)
  return Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, 'hex')
}
