import type { Duplex } from 'node:stream'

/**
 * Aedes 1.2 reads once for each event `readable`, and expects all waiting bytes. Node.js 26 then returns only the first chunk, so
 * Aedes would leave the others unread.
 */
export function serveWithAedes(aedes: { handle(stream: Duplex): unknown }, stream: Duplex): void {
  const read = stream.read.bind(stream)
  stream.read = (size) => read(size ?? (stream.readableLength || undefined)) as unknown
  aedes.handle(stream)
}
