// `X509Certificate` reads neither revocation lists nor the numbers of a signature. @peculiar/x509 takes 15 times as long for a list
// with 2,000 entries, and rejects one with 50,000.

export const sequenceTag = 0x30

/** A DER element without its tag and length. @throws RangeError for an indefinite length, which only BER has */
export function contentOf(element: Buffer): Buffer {
  return element.subarray(...contentRange(element, 0))
}

/** The elements of a sequence, each with its tag and length. @throws as `contentOf` */
export function* elementsOf(sequence: Buffer): Generator<Buffer> {
  const [start, end] = contentRange(sequence, 0)
  for (let at = start; at < end;) yield sequence.subarray(at, (at = contentRange(sequence, at)[1]))
}

/** A sequence in BER, with an indefinite length. */
export function sequenceOf(elements: readonly Buffer[]): Buffer {
  return Buffer.concat([Buffer.of(sequenceTag, 0x80), ...elements, Buffer.of(0, 0)])
}

function contentRange(bytes: Buffer, at: number): [start: number, end: number] {
  const length = bytes.readUInt8(at + 1)
  if (length < 0x80) return [at + 2, at + 2 + length]
  const start = at + 2 + length - 0x80
  return [start, start + bytes.readUIntBE(at + 2, length - 0x80)]
}
