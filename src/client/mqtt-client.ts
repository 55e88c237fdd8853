import type { MqttClient, Packet } from 'mqtt'

export type IPubackPacket = Extract<Packet, { cmd: 'puback' }>
export type ISubackPacket = Extract<Packet, { cmd: 'suback' }>

export const unspecifiedError = 0x80
const quotaExceeded = 0x97

/** The broker has refused a subscription or a message. */
export class RefusedError extends Error {
  override readonly name = 'RefusedError'

  /** @param code the reason code of MQTT 5 */
  constructor(
    topic: string,
    readonly code: number,
    why: string,
  ) {
    super(`${topic} is refused with 0x${code.toString(16)}: ${why}`)
  }

  /** A node is not reachable or something is full, so the same request may succeed later. */
  get isTemporary(): boolean {
    return this.code === unspecifiedError || this.code === quotaExceeded
  }
}

/** MQTT 3 can neither refuse a message nor tell which subscription it belongs to. */
export function checkUsable(client: MqttClient): void {
  if (client.options.protocolVersion !== 5)
    throw new TypeError('godwit/client needs MQTT 5: connect with { protocolVersion: 5 }')
  // A client with `manualConnect` has no stream yet.
  const isLost = (client.stream as MqttClient['stream'] | undefined)?.destroyed && !client.options.reconnectPeriod
  if (client.disconnecting || client.disconnected || isLost) throw clientEnded()
}

export function clientEnded(): Error {
  return new Error('the client has ended')
}

interface ClientWatcher {
  connected?(): void
  closed?(): void
  /** The client will not connect again. Without an error, the program has ended it. */
  ended(error?: Error): void
}

/** They share their listeners, because Node.js warns of a leak when an event has more than ten. */
const watchersByClient = new WeakMap<MqttClient, Set<ClientWatcher>>()

/** @returns a function that removes the watcher */
export function watch(client: MqttClient, watcher: ClientWatcher): () => void {
  const watchers = (watchersByClient.get(client) ?? listen(client)).add(watcher)
  return () => void watchers.delete(watcher)
}

function listen(client: MqttClient): Set<ClientWatcher> {
  const watchers = new Set<ClientWatcher>()
  watchersByClient.set(client, watchers)
  client.on('connect', () => watchers.forEach((watcher) => watcher.connected?.()))
  client.on('end', () => watchers.forEach((watcher) => watcher.ended()))
  client.on('close', () => {
    for (const watcher of watchers) watcher.closed?.()
    if (client.disconnecting || client.options.reconnectPeriod) return
    for (const watcher of watchers)
      watcher.ended(new Error('the connection is lost, and the client does not reconnect'))
  })
  return watchers
}
