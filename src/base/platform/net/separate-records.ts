import { TLSSocket } from 'node:tls'
import { Boundaries, type UnitLength } from './boundaries.ts'

/**
 * Makes a TLS socket of Node.js begin a record with each packet or frame. Node.js makes one record of all writes that wait, so it
 * gets one unit at a time. It also gives each record to the kernel at once. So Nagle's algorithm is on while further records follow,
 * which lets them share TCP segments; turning it off sends the rest without a delay.
 */
export function separateRecords(socket: TLSSocket, lengthOf: UnitLength): void {
  const boundaries = new Boundaries(lengthOf)
  // The socket skips a call that seems to change nothing, and does not know the setting of its TCP socket.
  socket.setNoDelay(true)
  Object.assign(socket, { _writev: undefined })
  socket._write = (chunk: Buffer | string, encoding, done) => {
    // Only the HTTP upgrade is written as text.
    if (typeof chunk === 'string') return TLSSocket.prototype._write.call(socket, chunk, encoding, done)
    let end = 0
    const writeNext = (error?: Error | null): void => {
      if (error || end === chunk.length || socket.destroyed) return done(error)
      const start = end
      end = boundaries.next(chunk, start, chunk.length)
      socket.setNoDelay(end === socket.writableLength)
      TLSSocket.prototype._write.call(socket, chunk.subarray(start, end), encoding, writeNext)
    }
    writeNext()
  }
}
