// A bridge numbers its messages for another godwit, which drops those that it has already.
//
//   CONNECT   user property `producer-offset: 1`
//   CONNACK   the same, if the broker knows the property. Otherwise it would reach subscribers, and is not sent
//   PUBLISH   `producer-offset: OFFSET TIME PRODUCER`, with QoS 1. Without PRODUCER: that of the message before
//
// After a refused message the broker refuses all later ones with 0x97, until the producer goes back to an offset that it has sent.

export const producerOffsetProperty = 'producer-offset'
export const producerOffsetVersion = '1'

/**
 * The value of the property in PUBLISH.
 * @param atMs when the message entered the producer's stream, which tells it from another one at this offset after a restore
 * @param producer needed in the first message of a connection, and when it changes
 */
export function formatProducerOffset(offset: number, atMs: number, producer?: string): string {
  const numbers = `${offset} ${Math.floor(atMs)}`
  return producer === undefined ? numbers : `${numbers} ${producer}`
}
