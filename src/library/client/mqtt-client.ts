import type { MqttClient, Packet } from 'mqtt'

export type IPubackPacket = Extract<Packet, { cmd: 'puback' }>
export type ISubackPacket = Extract<Packet, { cmd: 'suback' }>

export const unspecifiedError = 0x80
const quotaExceeded = 0x97
const banned = 0x8a
/** Reason codes of CONNACK for a wrong user name or password, and for a client that is not authorized. */
const deniedCodes = new Set([0x86, 0x87])
/** For this time a denied log-in may be temporary: the program may renew its token, or the user may be created again. */
const deniedGraceMs = 5000

/** The broker has refused a connection, a subscription or a message. */
export class RefusedError extends Error {
  override readonly name = 'RefusedError'

  /** @param code the reason code of MQTT 5 */
  constructor(
    topic: string,
    readonly code: number,
    why: string,
    options?: ErrorOptions,
  ) {
    super(`${topic} was rejected with 0x${code.toString(16)}: ${why}`, options)
  }

  /** A node is not reachable or something is full, so the same request may succeed later. */
  get isTemporary(): boolean {
    return this.code === unspecifiedError || this.code === quotaExceeded
  }
}

/** A client of mqtt.js. Its class has private members, so that type would not accept a client from another copy of the package. */
export interface AnyMqttClient {
  readonly connected: boolean
  readonly options: object
  publishAsync(topic: string, message: string): Promise<unknown>
}

/** MQTT 3 can neither refuse a message nor tell which subscription it belongs to. */
export function usable(given: AnyMqttClient): MqttClient {
  const client = given as MqttClient
  // Earlier versions do not pass on SUBACK.
  const { VERSION = '' } = client.constructor as { VERSION?: string }
  if (VERSION.localeCompare('5.10.1', 'en', { numeric: true }) < 0)
    throw new TypeError('godwit/client needs an mqtt.js client, version 5.10.1 or later')
  if (client.options.protocolVersion !== 5)
    throw new TypeError('godwit/client needs MQTT 5: connect with { protocolVersion: 5 }')
  if (client.disconnecting || client.disconnected || isLost(client)) throw clientEnded()
  return client
}

function isLost(client: MqttClient): boolean {
  // A client with `manualConnect` has no stream yet.
  const isClosed = (client.stream as MqttClient['stream'] | undefined)?.destroyed === true
  return isClosed && !reconnects(client)
}

function reconnects(client: MqttClient): boolean {
  const { reconnectSuppressed } = client as unknown as { reconnectSuppressed?: boolean }
  return Boolean(client.options.reconnectPeriod) && !reconnectSuppressed
}

/** JavaScript would ignore a misspelt key. */
export function checkKeys(what: string, given: object, known: readonly string[]): void {
  const unknown = Object.keys(given).find((key) => !known.includes(key))
  if (unknown !== undefined) throw new TypeError(`${what} cannot include "${unknown}"; allowed: ${known.join(', ')}`)
}

/** Keeps mqtt.js from repeating the unanswered messages with this callback, which gets an error. */
export function withdraw(client: MqttClient, callback: unknown): void {
  for (const [id, { cb }] of Object.entries(client.outgoing))
    if (cb === callback) client.removeOutgoingMessage(Number(id))
}

export function clientEnded(): Error {
  return new Error('the client has been closed')
}

interface ClientWatcher {
  connected?(): void
  /** @param refusal what the broker has said in CONNACK or DISCONNECT */
  closed?(refusal: RefusedError | undefined): void
  /** The client will not connect again, or the broker no longer accepts it. Without an error, the program has ended it. */
  ended(error?: Error): void
}

/** They share their listeners, because Node.js warns of a leak when an event has more than ten. */
const watchersByClient = new WeakMap<MqttClient, Set<ClientWatcher>>()

/** @returns a function that removes the watcher */
export function watch(client: MqttClient, watcher: ClientWatcher): () => void {
  const watchers = (watchersByClient.get(client) ?? listen(client)).add(watcher)
  return () => void watchers.delete(watcher)
}

/** Undefined: the refusal of CONNECT does not concern the user. The broker does not say which credential is wrong. */
function denialOf(cause: RefusedError): RefusedError | undefined {
  const { code } = cause
  if (code !== banned && !deniedCodes.has(code)) return undefined
  const why =
    code === banned
      ? 'this client, its user or its address is banned'
      : 'authentication failed; the user may have been deleted or disabled, or its credentials are no longer valid'
  return new RefusedError('the connection', code, why, { cause })
}

function listen(client: MqttClient): Set<ClientWatcher> {
  const watchers = new Set<ClientWatcher>()
  watchersByClient.set(client, watchers)
  let refusal: RefusedError | undefined
  /** Why the broker has not accepted the client in this CONNACK, if waiting will not help. */
  let denial: RefusedError | undefined
  let firstDenialMs: number | undefined
  client.on('connect', () => {
    firstDenialMs = undefined
    watchers.forEach((watcher) => watcher.connected?.())
  })
  client.on('packetreceive', (packet) => {
    if ((packet.cmd !== 'connack' && packet.cmd !== 'disconnect') || !packet.reasonCode) return
    refusal = new RefusedError('the connection', packet.reasonCode, packet.properties?.reasonString ?? packet.cmd)
    if (packet.cmd === 'connack') denial = denialOf(refusal)
  })
  const isFinal = ({ code }: RefusedError): boolean => {
    firstDenialMs ??= performance.now()
    return code === banned || !reconnects(client) || performance.now() - firstDenialMs >= deniedGraceMs
  }
  // `client.reconnect()` emits `end` too, and then opens a new stream.
  const endUnlessReopened = (error?: Error): void => {
    const { stream } = client
    queueMicrotask(() => client.stream === stream && watchers.forEach((watcher) => watcher.ended(error)))
  }
  client.on('end', () => endUnlessReopened())
  client.on('close', () => {
    const cause = refusal
    const denied = denial
    refusal = denial = undefined
    for (const watcher of watchers) watcher.closed?.(cause)
    if (client.disconnecting) return
    if (denied !== undefined && isFinal(denied)) return endUnlessReopened(denied)
    if (reconnects(client)) return
    const option = client.options.reconnectPeriod ? 'reconnectOnConnackError' : 'reconnectPeriod'
    const what = cause?.message ?? 'the connection was lost'
    endUnlessReopened(new Error(`${what}, and the client does not reconnect without ${option}`, { cause }))
  })
  return watchers
}
