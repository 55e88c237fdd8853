import type { Bytes } from '../base/host.ts'
import { beginsWithProxyHeader, proxySignature, unexpectedProxyHeader } from '../base/message/proxy-signature.ts'
import { remedies } from '../base/message/remedies.ts'
import { MqttError, Reason } from '../base/message/reason.ts'

/** A TLS handshake begins with 0x16 0x03. As an MQTT packet, this would be a CONNECT of 3 bytes, which is too short. */
export function isTls(first: number, second: number): boolean {
  return first === 0x16 && second === 3
}

const httpMethods = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'OPTIONS', 'PATCH', 'CONNECT', 'TRACE', 'PRI']

/**
 * The error for a connection whose first two bytes are not those of a CONNECT. Names the listener or the setting to use.
 * @param rest the bytes that have arrived after these two
 */
export function wrongProtocol(first: number, second: number, rest: Bytes, protocol = 'tcp'): MqttError {
  if (beginsWithProxyHeader(Uint8Array.of(first, second, ...rest.subarray(0, proxySignature.length))))
    return new MqttError(Reason.protocolError, 'MQTT-3.1.0-1', unexpectedProxyHeader, {
      remedy: remedies.unlistedProxy,
    })
  const why = wrongProtocolMessage(first, second, protocol)
  return new MqttError(Reason.protocolError, 'MQTT-3.1.0-1', why, { remedy: remedies.wrongListener })
}

function wrongProtocolMessage(first: number, second: number, protocol: string): string {
  if (isTls(first, second))
    return `received TLS on a ${protocol}:// listener: TLS clients need a tls:// listener, or wss:// for WebSockets`
  const start = String.fromCharCode(first, second)
  if (httpMethods.some((method) => method.startsWith(start)))
    return `received HTTP on a ${protocol}:// listener: WebSocket clients need a ${protocol === 'tls' ? 'wss' : 'ws'}:// listener`
  return 'the first packet must be CONNECT'
}
