import type { Clock, Log } from '../base/host.ts'
import { blankProperties, blankText, hasDisallowedText } from '../base/message/disallowed-text.ts'
import { Message } from '../base/message/message.ts'
import { Topic } from '../base/message/topic.ts'
import { shortKey } from '../base/platform/fingerprint.ts'
import { LogThrottle } from '../base/util/log-throttle.ts'
import { ClosedByBroker } from '../mqtt/closed-by-broker.ts'
import type { TextGuard } from '../mqtt/sender.ts'
import type { MqttClient } from '../clients/connections/mqtt-client.ts'
import { unpackGrant } from '../routing/delivery.ts'
import { isAssignedId } from '../sessions/client-key.ts'
import { setLatest } from '../clients/access/login/counts.ts'

/** The disconnects after which a subscriber gets replacements in messages with DUP, and in all messages. */
const replacesAfter = { redelivered: 1, all: 2 }
/** QoS 0 has no acknowledgement, so a disconnect counts against a message if it follows within this time. */
const qos0WithinMs = 5000
/** After so long with replacements, a new connection gets an original again: the client may have been updated, or misjudged. */
const retryAfterMs = 86_400_000
const maxSubscribers = 10_000
/** `#lastChecked` must not keep more than one received chunk in memory. */
const maxCachedBytes = 64 * 1024

interface History {
  /** Consecutive connections that ended at their first original. */
  readonly disconnects: number
  /** Counted from the first use, so that a client that connects rarely is served too. */
  retryAtMs?: number
}

/** A connection that was sent disallowed text, or packets that were not checked. */
interface Watch {
  readonly key: string
  readonly disconnects: number
  readonly allowsUnchecked: boolean
  hasSentUnchecked: boolean
  /** The first message that was sent with its disallowed text. A strict client never gets past it. */
  original: { readonly topic: string; readonly packetId: number; readonly atMs: number } | undefined
}

/**
 * Keeps a message with a control character from blocking a client that disconnects on it, as libmosquitto does. No packet says
 * that a client is strict, and the others must get the text intact. So each client gets the original first:
 *
 *   originals ─ disconnect ─▶ replaced in redeliveries ─ disconnect ─▶ replaced in all messages
 *       ▲                         │      ▲                                 │
 *       └── accepts an original ──┘      └───────── after a day ───────────┘
 *
 * The last state covers what comes again without DUP: retained messages, shared subscriptions, queues and streams. Nothing is
 * stored, so after a restart or on another node the client goes through the states again.
 */
export class StrictSubscribers implements TextGuard {
  readonly #clock: Pick<Clock, 'now'>
  readonly #log: Log
  readonly #throttle: LogThrottle
  /** Oldest first. */
  readonly #histories = new Map<string, History>()
  readonly #watches = new Map<MqttClient, Watch>()
  /** A message without disallowed text, so that a fan-out checks it only once. */
  #lastChecked: Message | undefined = undefined

  constructor(clock: Pick<Clock, 'now'>, log: Log) {
    this.#clock = clock
    this.#log = log
    this.#throttle = new LogThrottle(clock)
  }

  adapt(client: MqttClient, message: Message, dup: boolean, packetId: number): Message {
    if (message === this.#lastChecked || (client.version !== 5 && !message.topic.hasDisallowedText)) return message
    if (!hasDisallowedText(message)) {
      if (message.source.length <= maxCachedBytes) this.#lastChecked = message
      return message
    }
    const watch = this.#watchOf(client)
    if (watch.disconnects >= (dup ? replacesAfter.redelivered : replacesAfter.all)) return withSpaces(message)
    if (!client.sender.fits(message, message.qos, undefined)) return message
    watch.original ??= { topic: message.topic.shown, packetId, atMs: this.#clock.now() }
    return message
  }

  allowsUnchecked(client: MqttClient): boolean {
    const watch = this.#watchOf(client)
    return (watch.hasSentUnchecked = watch.allowsUnchecked)
  }

  /** Call it while the session still has the messages in flight. @param error undefined: a normal DISCONNECT */
  closed(client: MqttClient, error: Error | undefined): void {
    const watch = this.#watches.get(client)
    if (watch === undefined) return
    this.#watches.delete(client)
    const { key, original, disconnects } = watch
    const isAbrupt = error !== undefined && !(error instanceof ClosedByBroker)
    if (original === undefined) {
      // With a history, the next connection gets only checked messages.
      if (watch.hasSentUnchecked && isAbrupt) this.#remember(key, 0)
      else if (this.#histories.get(key)?.disconnects === 0) this.#histories.delete(key)
      return
    }
    const isAccepted =
      original.packetId === 0
        ? error === undefined || this.#clock.now() - original.atMs > qos0WithinMs
        : client.session?.outbox?.awaitsReceipt(original.packetId) !== true
    if (isAccepted) return void this.#histories.delete(key)
    if (!isAbrupt) return
    this.#remember(key, disconnects + 1)
    this.#throttle.log(key, (more) =>
      this.#log.warn(
        { client: client.clientId, topic: original.topic, ...more },
        'a subscriber disconnected after receiving a message with a control character or non-character: such characters will be replaced for it',
      ),
    )
  }

  #watchOf(client: MqttClient): Watch {
    let watch = this.#watches.get(client)
    if (watch !== undefined) return watch
    const key = keyOf(client)
    const history = client.listener.isProgram ? undefined : this.#histories.get(key)
    watch = {
      key,
      disconnects: isMosquittoBridge(client) ? replacesAfter.all : this.#disconnectsOf(history),
      allowsUnchecked: history === undefined,
      hasSentUnchecked: false,
      original: undefined,
    }
    if (client.state !== 'closed') this.#watches.set(client, watch)
    return watch
  }

  #disconnectsOf(history: History | undefined): number {
    if (history === undefined || history.disconnects < replacesAfter.all) return history?.disconnects ?? 0
    const nowMs = this.#clock.now()
    history.retryAtMs ??= nowMs + retryAfterMs
    return nowMs < history.retryAtMs ? replacesAfter.all : replacesAfter.redelivered
  }

  #remember(key: string, disconnects: number): void {
    setLatest(this.#histories, key, { disconnects }, maxSubscribers)
  }
}

/** An assigned client id is new at each start of the client. The window tells most libraries on one host apart. */
function keyOf(client: MqttClient): string {
  const { clientId, username, window, persistent } = client.session!
  const host = client.remote.replace(/:\d+$/, '')
  return shortKey(isAssignedId(client.clientId) && !persistent ? `\0${username}\0${host}\0${window}` : clientId)
}

/**
 * An MQTT 5 bridge of Mosquitto 2.0 asks to resume its session but sets no expiry, so even one disconnect would lose the messages
 * behind the original. It subscribes with No Local and Retain As Published.
 */
function isMosquittoBridge({ version, cleanStart, producer, session }: MqttClient): boolean {
  if (version !== 5 || cleanStart || producer !== undefined || session!.persistent) return false
  if (session!.subscriptions.size === 0) return false
  return [...session!.subscriptions].every(([, grant]) => {
    const { noLocal, retainAsPublished } = unpackGrant(grant)
    return noLocal && retainAsPublished
  })
}

function withSpaces(message: Message): Message {
  const { qos, retain, source, payloadStart, payloadEnd, expiresAtMs, publisher } = message
  const bytes = message.topic.hasDisallowedText ? blankText(Uint8Array.from(message.topic.bytes)) : undefined
  const topic = bytes === undefined ? message.topic : new Topic(Buffer.from(bytes).toString(), bytes)
  const properties = message.properties && blankProperties(Uint8Array.from(message.properties))
  return new Message(topic, qos, retain, source, payloadStart, payloadEnd, properties, expiresAtMs, publisher)
}
