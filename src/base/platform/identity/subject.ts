import { X509Certificate } from 'node:crypto'

/** The subject of a certificate as OpenSSL and Mosquitto write it by RFC 2253, such as `CN=sensor,O=Example,C=GB`. */
export function subjectOf(der: Uint8Array): string {
  return distinguishedName(new X509Certificate(der).subject)
}

/**
 * A subject or issuer by RFC 2253.
 * @param lines as Node.js writes it: the parts in the opposite order, one in each line, with the same escapes for ASCII. An empty
 * name is undefined
 */
export function distinguishedName(lines = ''): string {
  const parts = lines.split('\n').map((line) => line.split(' + ').reverse().join('+'))
  return withEscapedBytes(parts.reverse().join(','))
}

/** The subject that has only this common name, by RFC 2253. */
export function commonNameText(name: string): string {
  return `CN=${withEscapedBytes(name.replace(/[,+"\\<>;]|^[ #]| $/g, '\\$&'))}`
}

function withEscapedBytes(name: string): string {
  return name.replace(/[^ -~]+/g, (text) => encodeURIComponent(text).replaceAll('%', '\\'))
}
