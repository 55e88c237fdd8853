/** How a PROXY header of version 1 and of version 2 begins (haproxy's proxy-protocol.txt, 2.1 and 2.2). */
export const proxyWord = Buffer.from('PROXY ')
export const proxySignature = Buffer.from('0d0a0d0a000d0a515549540a', 'hex')

export const unexpectedProxyHeader = 'received an unexpected PROXY protocol header'

/** Explains a connection that has already failed. A proxy must send its whole header at once, so the first chunk is enough. */
export function beginsWithProxyHeader(bytes: Uint8Array): boolean {
  return [proxyWord, proxySignature].some((start) => start.equals(bytes.subarray(0, start.length)))
}
