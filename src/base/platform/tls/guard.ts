import { TLSSocket } from 'node:tls'
import { TlsFailure } from '../../message/tls-failure.ts'

/**
 * Call it for each TLS socket of Node.js. After a damaged record or the peer's `close_notify`, Node.js goes on reading, and keeps
 * all further bytes in memory without limit.
 */
export function guardTls(socket: TLSSocket): TLSSocket {
  socket.push = pushUntilEnd
  return socket.on('error', destroy)
}

/** Undefined: the error of the socket is not one of TLS. Node.js gives only the errors of OpenSSL a `library`. */
export function tlsFailureOf(error: Error & { library?: string; reason?: string }): TlsFailure | undefined {
  if (error instanceof TlsFailure) return error
  return error.library === undefined ? undefined : new TlsFailure(error.reason ?? error.message)
}

function destroy(this: TLSSocket): void {
  this.destroy()
}

/** The event `end` would be too late: a paused socket does not emit it. */
function pushUntilEnd(this: TLSSocket, chunk: unknown): boolean {
  // Node.js has no public way to stop reading before its buffer of decrypted data is full.
  if (chunk === null) (this as { _handle?: { readStop(): void } | null })._handle?.readStop()
  return TLSSocket.prototype.push.call(this, chunk)
}
