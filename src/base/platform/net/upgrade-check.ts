import type { ListenOptions, ListenSettings } from './listen-options.ts'
import type { PendingConnection } from './pending-connections.ts'

/** The parts of a WebSocket request that the settings of a listener apply to. */
export interface UpgradeRequest {
  readonly path: string
  readonly origin: string | undefined
  readonly host: string | undefined
  readonly forwardedFor: string | undefined
  /** The selected subprotocol is one of STOMP. */
  readonly isStomp: boolean
}

/** A refusal; null: the connection is accepted. */
export type UpgradeAnswer = { readonly status: number; readonly why: string } | null

export function checkUpgrade(
  { path, origin, host, forwardedFor, isStomp }: UpgradeRequest,
  connection: PendingConnection | undefined,
  { onlyPath, isOriginAllowed, proxies }: ListenSettings,
  { pending, stomp }: ListenOptions,
): UpgradeAnswer {
  if (isStomp && !stomp)
    return { status: 400, why: 'the WebSocket subprotocol must be "mqtt"; STOMP needs a listener with stomp: true' }
  if (connection) connection.isStomp = isStomp
  if (onlyPath !== undefined && path !== onlyPath)
    return { status: 404, why: `no WebSocket at ${path}; use ${onlyPath}` }
  if (origin !== undefined && !isOriginAllowed(origin, host))
    return { status: 403, why: `pages from ${origin} may not connect: it is not listed in origins` }
  if (connection?.needsForwardedFor) {
    const source = proxies.forwardedFor(forwardedFor)
    if (!source)
      return { status: 400, why: "the proxy must send the client's address: PROXY header or X-Forwarded-For" }
    connection.setProxiedSource(source)
    if (!pending.admit(connection)) return { status: 429, why: 'too many connections' }
  }
  return null
}
