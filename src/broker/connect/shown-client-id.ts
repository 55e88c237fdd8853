/**
 * Kafka and AMQP clients can name themselves with any text. The broker knows the client by a form that is also valid in MQTT: control characters
 * are written as `\xNN`, and the rest is cut. Nothing depends on the id being unique, because any client can choose any id.
 */
export function shownClientId(sent: string, maxBytes: number): string {
  const escape = (char: string): string => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`
  const text = sent.slice(0, maxBytes).replace(/\p{Cc}/gu, escape)
  const bytes = Buffer.allocUnsafe(Math.min(Buffer.byteLength(text), maxBytes))
  // `write` leaves out a character that does not fit completely.
  return bytes.toString('utf8', 0, bytes.write(text))
}
