// Versions that Kafka 2.4 understands, and that the library lacks. Its Produce has one epoch for all partitions.

import {
  createAPI,
  ProduceAcks,
  type Reader,
  ResponseError,
  type saslAuthenticateV2,
  Writer,
} from '@platformatic/kafka'

/** Takes an encoded batch for each partition. Answers with their error codes. */
export const produceV7 = request(
  0,
  7,
  (topic: string, timeoutMs: number, batches: (readonly [partition: number, batch: Writer])[]) => {
    const writer = Writer.create().appendString(null, false).appendInt16(ProduceAcks.ALL).appendInt32(timeoutMs)
    writer.appendInt32(1).appendString(topic, false).appendInt32(batches.length)
    for (const [partition, batch] of batches) writer.appendInt32(partition).appendInt32(batch.length).appendFrom(batch)
    return writer
  },
  (reader): { codes: Map<number, number>; throttleMs: number } => {
    const codes = new Map<number, number>()
    for (let topics = reader.readInt32(); topics > 0; topics--) {
      reader.readString(false)
      for (let partitions = reader.readInt32(); partitions > 0; partitions--) {
        codes.set(reader.readInt32(), reader.readInt16())
        reader.skip(24)
      }
    }
    return { codes, throttleMs: reader.readInt32() }
  },
)

/** Answers with the keys of the requests that the broker knows. */
export const apiVersionsV0 = request(
  18,
  0,
  () => Writer.create(),
  (reader, check): number[] => {
    check(reader.readInt16())
    return reader.readArray(() => [reader.readInt16(), reader.readInt32()][0]!, false, false)
  },
)

export const initProducerIdV1 = request(
  22,
  1,
  () => Writer.create().appendString(null, false).appendInt32(60_000),
  (reader, check): bigint => {
    check(reader.skip(4).readInt16())
    return reader.readInt64()
  },
)

export const saslAuthenticateV1 = request(
  36,
  1,
  (bytes: Buffer) => Writer.create().appendBytes(bytes, false),
  (reader, check): saslAuthenticateV2.SaslAuthenticateResponse => {
    check(reader.readInt16())
    const errorMessage = reader.readNullableString(false)
    return { errorCode: 0, errorMessage, authBytes: reader.readBytes(false), sessionLifetimeMs: reader.readInt64() }
  },
)

function request<Given extends unknown[], Answer>(
  key: number,
  version: number,
  write: (...given: Given) => Writer,
  read: (reader: Reader, check: (errorCode: number) => void) => Answer,
): ReturnType<typeof createAPI<Given, Answer>> {
  const check = (errorCode: number): void => {
    if (errorCode !== 0) throw new ResponseError(key, version, { '/': [errorCode, null] }, undefined)
  }
  return createAPI<Given, Answer>(
    key,
    version,
    (...given) => write(...(given as Given)),
    (_id, _key, _version, reader) => read(reader, check),
    false,
    false,
  )
}
