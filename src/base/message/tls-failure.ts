/** TLS has ended a connection after the handshake: the peer has sent a fatal alert, or a record that cannot be read. */
export class TlsFailure extends Error {
  /** @param why in the words of OpenSSL */
  constructor(readonly why: string) {
    super(`TLS: ${why}`)
  }
}
