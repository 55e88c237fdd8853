import type { PemFile, TlsSettings } from '../../base/platform/tls/contexts.ts'
import type { Durability } from '../../store/port.ts'
import { hostPortText, parseHostPort, type HostPort, isLoopback } from '../../base/util/host-port.ts'
import { protocolOf, protocols, type Transport } from './protocols.ts'
import type { FileListener } from './listener-schema.ts'

export type { PemFile, TlsSettings }

/** An address to bind. Port 0: any free one. */
export interface ListenAddress extends HostPort {
  readonly transport: Transport
  /** Path of the WebSocket URL or of the Unix socket; empty for tcp and tls. */
  readonly path: string
  /** No path is configured: all are accepted, and `path` is shown in messages. */
  readonly anyPath?: true
  /** The key of the clients' protocol in `protocols`; undefined: MQTT. */
  readonly protocol?: string
}

/** A listener with its files read. `listenerSchema` describes the keys that it has unchanged. */
export interface Listener extends ListenAddress, Omit<FileListener, 'url' | 'tls' | 'auth' | 'name' | 'origins'> {
  /** The canonical URL: `ws://127.0.0.1:8083/mqtt`. */
  readonly url: string
  /** Present exactly for tls and wss. */
  readonly tls?: TlsSettings
  /** The key of the listener in `Config.listenerAuth`; undefined: the general `auth` applies. */
  readonly authName?: string
  /** Origins of web pages that may open a WebSocket; undefined: those of the same host. */
  readonly origins?: readonly string[] | undefined
  /** Durability of messages from this listener, unless a rule for their topic applies. */
  readonly durability: Durability
}

const shape = /^([a-z][a-z0-9+.-]*):\/\/(\[[0-9a-f:.]+\]|[a-z0-9._-]+)(?::([0-9]{1,5}))?(\/[^\s?#]*)?$/i

/** The schemes of all protocols. */
function allSchemes(): { protocol: string; scheme: string; transport: Transport; defaultPort: number }[] {
  return Object.entries(protocols).flatMap(([protocol, { schemes }]) =>
    schemes.map(([scheme, transport, defaultPort]) => ({ protocol, scheme, transport, defaultPort })),
  )
}

/** Parses `tcp://127.0.0.1:1883`. @returns an error message for an invalid address */
export function parseAddress(given: string): ListenAddress | string {
  // The schemes that clients use.
  const text = given.replace(/^mqtt:/i, 'tcp:').replace(/^(mqtts|ssl):/i, 'tls:')
  if (/^unix:/i.test(text)) return parseSocketPath(text)
  const [, givenScheme, bracketed, portText, path = ''] = shape.exec(text) ?? []
  const found = allSchemes().find(({ scheme }) => scheme === givenScheme?.toLowerCase())
  if (found === undefined || bracketed === undefined) return addressFault(text)
  const { protocol, scheme, transport, defaultPort } = found
  const hostPort = parseHostPort(`${bracketed}:${portText ?? defaultPort}`)
  if (typeof hostPort === 'string') return hostPort
  const address = { transport, host: hostPort.host, port: hostPort.port, ...(protocol !== 'mqtt' && { protocol }) }
  if (transport === 'ws' || transport === 'wss')
    return { ...address, ...(path === '' ? { path: `/${protocol}`, anyPath: true } : { path }) }
  return path === '' || path === '/' ? { ...address, path: '' } : `a ${scheme}:// address has no path`
}

/** The size of `sun_path` on Linux, less its terminator. */
const maxSocketPathBytes = 107

function parseSocketPath(text: string): ListenAddress | string {
  const path = /^unix:\/\/(\/[^\0]*[^/\0])$/i.exec(text)?.[1]
  if (path === undefined) return 'a Unix socket needs an absolute path: use the form unix:///run/godwit/mqtt.sock'
  if (Buffer.byteLength(path) > maxSocketPathBytes)
    return `a Unix socket path must be at most ${maxSocketPathBytes} bytes`
  return { transport: 'unix', host: 'localhost', port: 0, path }
}

/** The inverse of `parseAddress`; `port` may be the actual port. */
export function addressUrl(address: ListenAddress): string {
  return `${schemeOf(address)}://${address.transport === 'unix' ? '' : hostPortText(address)}${address.path}`
}

export function schemeOf(address: ListenAddress): string {
  return protocolOf(address).schemes.find(([, transport]) => transport === address.transport)?.[0] ?? address.transport
}

export { isLoopback }

/** Whether other machines can reach a listener. A proxy forwards their connections, also to a loopback address. */
export function isOpenToOthers({ host, proxy }: Pick<Listener, 'host' | 'proxy'>): boolean {
  return proxy !== undefined || !isLoopback(host)
}

/** The same as the predicate of a message. */
export function openText({ host }: HostPort): string {
  return `open to other machines${isLoopback(host) ? ' through a proxy' : ''}`
}

function addressFault(text: string): string {
  const example = 'use the form tcp://127.0.0.1:1883'
  if (!text.includes('://')) return `the address must start with tcp://, tls://, ws:// or wss://: ${example}`
  const schemes = allSchemes().map(({ scheme }) => `${scheme}:`)
  if (!schemes.some((scheme) => text.toLowerCase().startsWith(scheme)))
    return `the scheme must be ${schemes.slice(0, -1).join('//, ')}// or ${schemes.at(-1)}//: ${example}`
  if (/^[a-z]+:\/\/[0-9a-f]*:[0-9a-f]*:[0-9a-f:]*$/i.test(text))
    return 'an IPv6 address must be in brackets: tcp://[::1]:1883'
  return `not a listener address: ${example}`
}
