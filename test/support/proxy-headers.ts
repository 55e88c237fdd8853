// Builds PROXY headers of version 2 that describe a client's certificate.

export function field(type: number, value: Uint8Array | string): Buffer {
  const bytes = Buffer.from(value)
  return Buffer.concat([Buffer.from([type, bytes.length >> 8, bytes.length & 255]), bytes])
}

/** PP2_SUBTYPE_SSL_CN */
export const nameField = (name: Uint8Array | string): Buffer => field(0x22, name)

/** PP2_TYPE_SSL. @param client 1: TLS, 2: a certificate on this connection, 4: a certificate in this session */
export function sslField(client: number, verify: number, ...fields: Buffer[]): Buffer {
  const fixed = Buffer.from([client, 0, 0, 0, 0])
  fixed.writeUInt32BE(verify, 1)
  return field(0x20, Buffer.concat([fixed, ...fields]))
}

/** A header for the client 192.0.2.1:50000. */
export function headerWith(...fields: Buffer[]): Buffer {
  const header = Buffer.concat([
    Buffer.from('0d0a0d0a000d0a515549540a21110000c0000201c6336402c350075b', 'hex'),
    ...fields,
  ])
  header.writeUInt16BE(header.length - 16, 14)
  return header
}
