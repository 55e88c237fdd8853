import { hostPortText, withoutBrackets, type HostPort } from '../../../base/util/host-port.ts'
import { attempt } from '../../../base/util/attempt.ts'

/** A parsed broker URL. */
export interface Endpoint extends Proxy {
  readonly protocol: 'mqtt' | 'mqtts' | 'ws' | 'wss'
  /** The path of a WebSocket; empty otherwise. */
  readonly path: string
  /** The path of an `mqtt://` URL, as in mosquitto_pub. */
  readonly topic?: string
  /** A Unix domain socket, in place of host and port. */
  readonly socketPath?: string
}

/** A SOCKS5 proxy. */
export interface Proxy extends HostPort {
  readonly username?: string
  readonly password?: string
}

/** The default port of each protocol. */
export const clientPorts = { mqtt: 1883, mqtts: 8883, ws: 8083, wss: 8084 } as const
const protocols = new Map<string, Endpoint['protocol']>([
  ['mqtt', 'mqtt'],
  ['tcp', 'mqtt'],
  ['mqtts', 'mqtts'],
  ['ssl', 'mqtts'],
  ['tls', 'mqtts'],
  ['ws', 'ws'],
  ['wss', 'wss'],
])
const shape = /^([a-z0-9]+):\/\/(?:([^@/]*)@)?(\[[0-9a-f:.%]+\]|[^:/?#@[\]\s]+)(?::([0-9]{1,5}))?(?:(\/.*))?$/i

/**
 * Reads `mqtt://user:password@host:port/topic`. For ws:// and wss:// the path is the WebSocket's (by default `/mqtt`), and
 * names no topic.
 * @throws Error whose message says what is wrong.
 */
export function parseEndpoint(text: string): Endpoint {
  const [, scheme = '', credentials, bracketed, portText, path = ''] = shape.exec(text) ?? []
  const protocol = protocols.get(scheme.toLowerCase())
  if (!protocol || !bracketed) throw new Error('Use the form mqtt://127.0.0.1:1883/topic, with mqtt, mqtts, ws or wss')
  const overWeb = protocol === 'ws' || protocol === 'wss'
  return {
    protocol,
    host: withoutBrackets(bracketed),
    port: portOf(portText, clientPorts[protocol]),
    path: overWeb ? (path === '' ? webSocketPath : path) : '',
    ...login(credentials),
    ...(!overWeb && path.length > 1 && { topic: decoded(path.slice(1)) }),
  }
}

/** Reads `socks5h://user:password@host:port`. @throws Error whose message says what is wrong. */
export function parseProxy(text: string): Proxy {
  const [, scheme = '', credentials, bracketed, portText, path] = shape.exec(text) ?? []
  if (scheme.toLowerCase() !== 'socks5h' || !bracketed || (path !== undefined && path !== '/'))
    throw new Error('Use the form socks5h://127.0.0.1:1080 or socks5h://user:password@host:1080')
  return { host: withoutBrackets(bracketed), port: portOf(portText, 1080), ...login(credentials) }
}

/** The path of WebSockets, unless a URL has another one. */
export const webSocketPath = '/mqtt'

function portOf(text: string | undefined, otherwise: number): number {
  const port = text === undefined ? otherwise : Number(text)
  if (port < 1 || port > 65_535) throw new Error(`Port ${port} is not between 1 and 65535`)
  return port
}

function login(credentials: string | undefined): Pick<Proxy, 'username' | 'password'> {
  const [username, ...rest] = credentials?.split(':') ?? []
  return {
    ...(username && { username: decoded(username) }),
    ...(rest.length > 0 && { password: decoded(rest.join(':')) }),
  }
}

function decoded(text: string): string {
  const plain = attempt(() => decodeURIComponent(text))
  if (plain === undefined) throw new Error('It contains a % that is not followed by two hexadecimal digits')
  return plain
}

/** The URL of a broker for messages: without a password. */
export function endpointUrl({ protocol, host, port, path, socketPath }: Endpoint): string {
  if (socketPath !== undefined) return `unix:${socketPath}`
  return `${protocol}://${hostPortText({ host, port })}${path}`
}
