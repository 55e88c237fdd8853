import { appendFileSync } from 'node:fs'
import { connect, isIP, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import type * as Ws from 'ws'
import { loadPackage } from '../../../base/platform/load-package.ts'
import { endpointUrl, type Endpoint, type Proxy } from './endpoint.ts'
import { ProxiedSocket } from './proxied-socket.ts'

/** How to reach a broker. */
export interface ConnectionRoute {
  readonly endpoint: Endpoint
  /** Undefined: without TLS. */
  readonly tls: ConnectionOptions | undefined
  /** File for the keys of TLS sessions, with which Wireshark decrypts them. */
  readonly keylog: string | undefined
  readonly proxy: Proxy | undefined
  /** Address of this machine to connect from. */
  readonly localAddress: string | undefined
  /** Turn Nagle's algorithm off? */
  readonly noDelay: boolean
}

/** Opens a connection. The stream buffers what is written before it is connected. */
export function openStream(route: ConnectionRoute, version: 3 | 4 | 5): Duplex {
  const { protocol } = route.endpoint
  if (protocol === 'mqtt' || protocol === 'mqtts') return openSocket(route)
  const { createWebSocketStream, WebSocket } = loadPackage('ws') as typeof Ws
  const subprotocol = version === 3 ? 'mqttv3.1' : 'mqtt'
  const webSocket = new WebSocket(endpointUrl(route.endpoint), [subprotocol], {
    createConnection: () => openSocket(route) as Socket,
  })
  const stream = createWebSocketStream(webSocket)
  webSocket.on('close', () => stream.destroy())
  return stream
}

function openSocket({ endpoint, tls, keylog, proxy, localAddress, noDelay }: ConnectionRoute): Duplex {
  const { host, port, socketPath } = endpoint
  const target = socketPath === undefined ? { host, port, ...(localAddress && { localAddress }) } : { path: socketPath }
  const proxied = proxy && new ProxiedSocket({ host, port }, proxy, { localAddress, noDelay })
  if (!tls) return proxied ?? connect({ ...target, noDelay })
  // Only a connection with TLS loads the module.
  const socket = process.getBuiltinModule('node:tls').connect({
    ...tls,
    ...target,
    ...(proxied && { socket: proxied }),
    // Server names are never addresses (RFC 6066, section 3).
    ...(isIP(host) === 0 && { servername: host }),
  })
  if (noDelay && !proxied) socket.setNoDelay(true)
  if (keylog !== undefined) socket.on('keylog', (line: Buffer) => appendFileSync(keylog, line))
  return socket
}
