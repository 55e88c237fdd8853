import { reasonName } from '../../../base/message/reason.ts'
import { tlsErrorText } from '../../../base/platform/tls/error-text.ts'
import { CliError, Exit } from '../io.ts'
import { escapeControls } from '../text.ts'
import { endpointUrl, type Endpoint } from './endpoint.ts'

const unknownAuthority =
  'its certificate is signed by an unknown certificate authority (CA): trust the CA with --cafile'

// Messages for error codes of the system, TLS and mqtt.js.
const causes = new Map([
  ['ECONNREFUSED', 'connection refused'],
  ['ECONNRESET', 'the connection was reset'],
  ['EPIPE', 'the connection was reset'],
  ['ENOTFOUND', 'no such host'],
  ['EAI_AGAIN', 'the DNS server is not responding'],
  ['ETIMEDOUT', 'no response'],
  ['EHOSTUNREACH', 'no route to the host'],
  ['ENETUNREACH', 'no route to the host'],
  ['ENOENT', 'there is no such socket'],
  ['EACCES', 'permission denied'],
  ['EADDRNOTAVAIL', 'the address given with -A does not belong to this machine'],
  ['EPROTO', 'the TLS handshake failed: does this port speak TLS?'],
  ['DEPTH_ZERO_SELF_SIGNED_CERT', 'its certificate is self-signed: trust it with --cafile'],
  ['SELF_SIGNED_CERT_IN_CHAIN', unknownAuthority],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', unknownAuthority],
  ['UNABLE_TO_GET_ISSUER_CERT_LOCALLY', unknownAuthority],
  ['CERT_HAS_EXPIRED', 'its certificate has expired'],
  ['ERR_TLS_CERT_ALTNAME_INVALID', 'its certificate does not match the host name'],
  ['ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED', 'it requires a client certificate: --cert FILE --key FILE'],
  ['ERR_SSL_TLSV1_ALERT_UNKNOWN_CA', 'it does not trust the CA that signed the client certificate (--cert)'],
  ['ERR_SSL_SSLV3_ALERT_CERTIFICATE_EXPIRED', 'the client certificate (--cert) has expired'],
  ['ERR_SSL_SSLV3_ALERT_CERTIFICATE_REVOKED', 'the client certificate (--cert) has been revoked'],
])

// Alerts of a TLS server, in OpenSSL's words. Their errors can have the code EPROTO.
const alerts = [
  ['alert protocol version', 'it does not accept this TLS version (--tls-version)'],
  ['alert handshake failure', 'it may need a client certificate (--cert), or another TLS version or cipher'],
  ['alert no application protocol', 'it does not support the protocol given with --tls-alpn'],
] as const

// CONNACK return codes of MQTT 3.1 and 3.1.1 (table 3.1), and SUBACK's only failure (3.9.3).
const oldCodes = new Map([
  [1, 'unacceptable protocol version'],
  [2, 'client id rejected'],
  [3, 'server unavailable'],
  [4, 'bad user name or password'],
  [5, 'not authorized'],
  [0x80, 'failure'],
])

/** A reason code in words: `not authorized (0x87)`. `text` is the broker's reason string. */
export function reasonWords(code: number, version: 3 | 4 | 5, text?: string): string {
  const old = version === 5 ? undefined : oldCodes.get(code)
  const words =
    old ??
    reasonName(code)
      .replace(/(?<=[a-z])(?=[A-Z])/g, ' ')
      .toLowerCase()
  const proper = words.replace(/\bqos\b/, 'QoS')
  const hex = `0x${code.toString(16).padStart(2, '0')}`
  return `${proper === hex ? 'reason' : proper} (${hex})${text ? `: ${escapeControls(text)}` : ''}`
}

/** Why a connection could not be made, or was lost, in words. */
export function causeOf(error: Error | undefined): string {
  if (!error) return 'the broker closed the connection'
  const alert = alerts.find(([text]) => error.message.includes(text))
  if (alert) return alert[1]
  const code = (error as { code?: unknown }).code
  const known = typeof code === 'string' ? causes.get(code) : undefined
  if (known !== undefined) return known
  if (error.message === 'connack timeout') return 'no response'
  if (isNotMqtt(error)) return `this is not MQTT: ${escapeControls(error.message)}`
  return escapeControls(tlsErrorText(error))
}

/** Whether mqtt-packet could not parse the data. mqtt.js prefixes the message of such an error with "Malformed Packet". */
export function isNotMqtt({ message }: Error): boolean {
  return /^(Invalid|Cannot parse|Malformed|Not supported|Packet|Unknown property)/.test(message)
}

/** The reason code of a refusal: mqtt.js gives it as the error's code. */
export function codeOf(error: Error | undefined): number | undefined {
  // mqtt.js also sets the code 0x81 for data that it cannot parse, although the broker has rejected nothing.
  if (!error || isNotMqtt(error)) return undefined
  const { code } = error as { code?: unknown }
  return typeof code === 'number' ? code : undefined
}

/** Why there is no connection. */
export function connectFault(
  endpoint: Endpoint,
  version: 3 | 4 | 5,
  error: Error | undefined,
  text?: string,
): CliError {
  const code = codeOf(error)
  const url = endpointUrl(endpoint)
  const advice = error ? '' : '; it may be temporarily unavailable; check its log for the reason'
  if (code === undefined) return new CliError(Exit.failure, `cannot connect to ${url}: ${causeOf(error)}${advice}`)
  return new CliError(Exit.refused, `${url} rejected the connection: ${reasonWords(code, version, text)}`)
}
