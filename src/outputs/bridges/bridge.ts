import type { FleetBroker } from '../../fleet/fleet-broker.ts'
import type { Host } from '../../base/host.ts'
import { Message } from '../../base/message/message.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { SinkContext } from '../definition.ts'
import type { Batch, OpenResult, Sink } from '../sink.ts'
import { BatchContext, BridgeBatch } from './batch.ts'
import { type AcceptedLink, BridgeConnector } from './connector.ts'
import { BridgeConnection } from './connection.ts'
import { Echoes } from './echoes.ts'
import { ExportedTopics } from './exported-topics.ts'
import { type BridgeLinkEnd, maxMessageId } from './link.ts'
import { LoopTag } from './loop-tag.ts'
import { batchWindow, BridgeOutgoing } from './outgoing.ts'
import { RetainedCopy } from './retained-copy.ts'
import { RetainedMemory } from './retained-memory.ts'
import { type BridgeSettings, type DialUrl, exportedTopic } from './settings.ts'
import { BridgeKey, type Rewind } from './state.ts'
import { recordStateTopic } from '../state-topics.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { noOrigin } from '../../base/message/origin.ts'

const tickMs = 50
const toItself = 'the bridge is connected to its own broker; check the host and port of its URL'

/**
 * A connection to another broker. To its output it is a sink; the messages of `in` arrive on the same connection.
 *
 *   buffer ─▶ BridgeBatch ─▶ BridgeOutgoing ─▶ InFlightMessages ─▶ BridgeLink ⇄ remote broker
 *   PublishPort ◀─────────────────────────────── BridgeIncoming ◀──────┘
 */
export class Bridge implements Sink {
  readonly window = batchWindow
  readonly #settings: BridgeSettings
  readonly #context: SinkContext
  readonly #host: Host
  readonly #clientId: string
  readonly #tag: LoopTag
  readonly #batches: BatchContext
  readonly #connector: BridgeConnector
  readonly #outgoing: BridgeOutgoing
  #retained: RetainedCopy | undefined = undefined
  #exported: ExportedTopics | undefined = undefined
  #memory: RetainedMemory | undefined = undefined
  #echoes: Echoes | undefined = undefined
  #connection: BridgeConnection | undefined = undefined
  /** The last connection has sent the whole buffer once. */
  #hasCaughtUp = false
  #localPort: number | undefined = undefined
  #isToItself = false
  /** Connections in a row that the remote broker has ended for another one with the same client id. */
  #takeovers = 0
  #stopTicks: (() => void) | undefined = undefined
  #state: '0' | '1' | undefined = undefined

  constructor(settings: BridgeSettings, context: SinkContext, dial: DialUrl) {
    const id = idOf(settings.name, context)
    this.#settings = settings
    this.#context = context
    this.#host = context.host
    const cloneId = context.buffer?.state.get<string>(BridgeKey.cloneId)
    this.#clientId = settings.clientId ?? `godwit-${settings.name}-${cloneId ?? id}`
    this.#tag = new LoopTag(id, this.#clientId)
    const safeDial = whileSafe(dial, context, (port) => (this.#localPort = port))
    this.#connector = new BridgeConnector(settings, this.#clientId, safeDial, context.host.clock)
    this.#outgoing = new BridgeOutgoing(settings, context)
    // Brokers from one disk image have the same stream. The remote broker keeps the last accepted offset for each, by their client ids.
    const clone = (settings.clientId ?? cloneId) === undefined ? '' : `/${fingerprint(this.#clientId)}`
    this.#batches = new BatchContext(settings, this.#tag, (batch, end) => {
      const { done } = batch
      batch.done = (result) => {
        if (result.type === 'confirmed') {
          this.#exported!.settled(batch.messages)
          this.#echoes!.settled(batch.messages)
        }
        done(result)
      }
      this.#connection?.watch(batch)
      this.#outgoing.add(batch, { ...end, stream: end.stream + clone })
    })
    this.#batches.onWritten = (message) => this.#connection?.written(message)
    this.#batches.onRetained = (message) => this.#exported?.read(message) ?? true
    this.#batches.rewoundEnd = () => rewoundEnd(context)
  }

  get warning(): string | undefined {
    const { incoming, subscriptions } = this.#connection ?? {}
    const { warning, flight } = this.#outgoing
    const warnings = [
      this.#isToItself && toItself,
      warning,
      flight?.warning,
      subscriptions?.warning,
      incoming?.warning,
      this.#memory?.delivered.warning,
    ]
    return [...new Set(warnings)].filter(Boolean).join('; ') || undefined
  }

  get #broker(): FleetBroker {
    return this.#context.broker!
  }

  open(done: (result: OpenResult) => void, lost: (why: string) => void): void {
    const { clock } = this.#host
    const outgoing = this.#outgoing
    this.#retained ??= new RetainedCopy(this.#settings, this.#tag, this.#context)
    this.#retained.step()
    this.#exported ??= new ExportedTopics(this.#settings, this.#tag, this.#context)
    this.#publishState('0')
    this.#stopTicks ??= clock.every(tickMs, () => this.#tick())
    this.#connector.connect(
      {
        incoming: (chunk, start, body, end) => {
          outgoing.flight!.remoteUses((chunk[start]! >> 1) & 3)
          this.#connection!.incoming.receive(chunk, start, body, end)
        },
        acknowledged: (first, packetId, reason) => outgoing.acknowledged(first, packetId, reason),
        pinged: (count) => {
          this.#connection!.idleCheck.pinged(count)
          outgoing.flight!.pinged(count)
        },
        subscribed: (reason) => {
          outgoing.flight!.remoteUses(reason)
          this.#connection!.subscriptions.answered(reason, clock.now())
        },
        ended: (end) => void (this.#yieldsClientId(end) || outgoing.ended(end) || lost(end.why)),
      },
      (result) => {
        if (result.type !== 'accepted') return done(result)
        this.#attach(result)
        done({ type: 'open' })
      },
    )
  }

  batch(): Batch {
    return new BridgeBatch(this.#batches)
  }

  close(): void {
    const connection = this.#connection
    this.#connection = undefined
    this.#stopTicks?.()
    this.#stopTicks = undefined
    this.#connector.cancel()
    this.#outgoing.detach()
    this.#exported?.disconnected()
    if (connection === undefined) return
    connection.link.ignoreInput()
    // Without DISCONNECT, the remote broker publishes the will, which is the state.
    connection.incoming.close(() => connection.link.leave(this.#settings.remoteStateTopic === undefined))
    this.#publishState('0')
  }

  forgetTarget(): void {
    this.#connector.forgetVariants()
  }

  /**
   * Clones of a disk image have the same default client id, and would take each other's session and messages. A single takeover can
   * come from an earlier attempt of this bridge, and in a cluster from its next node.
   * @returns true if the bridge starts again with another id
   */
  #yieldsClientId({ reason }: BridgeLinkEnd): boolean {
    const buffer = this.#context.buffer!
    this.#takeovers = reason === Reason.sessionTakenOver ? this.#takeovers + 1 : 0
    const isOwnChoice = this.#settings.clientId === undefined && this.#broker.parts.cluster.alone
    if (this.#takeovers < 2 || !isOwnChoice || !buffer.mayRun()) return false
    const { random, log } = this.#host
    const digits = Array.from({ length: 12 }, () => random.below(16).toString(16))
    buffer.state.set(BridgeKey.cloneId, digits.join(''))
    log.warn({ clientId: this.#clientId }, 'a copy of this broker uses the client ID of the bridge; choosing a new one')
    buffer.hosted.destination.outputs.interrupt()
    return true
  }

  #attach(accepted: AcceptedLink): void {
    const { link, url, connack } = accepted
    const settings = this.#settings
    const { log } = this.#host
    const { state, progress } = this.#context.buffer!
    const hasConnected = state.get(BridgeKey.subscribed) !== undefined
    const keepsSession = !settings.cleanStart && settings.sessionExpirySeconds > 0
    if (hasConnected && !connack.sessionPresent && keepsSession && settings.in.length > 0)
      log.warn({ url }, 'the remote broker has no session for the bridge; messages that were queued there are lost')
    const seconds = connack.properties?.sessionExpiryInterval ?? Infinity
    if (seconds < settings.sessionExpirySeconds && keepsSession && settings.in.length > 0)
      log.warn({ url, seconds }, 'the remote broker has lowered the session expiry; a longer outage loses messages')
    // The remote broker may have a bridge to this one with the same client id.
    const client = this.#broker.parts.sessions.get(this.#clientId)?.connection
    this.#isToItself = client?.remote.endsWith(`:${this.#localPort}`) === true
    if (this.#isToItself) log.warn({ url }, toItself)
    this.#retained!.connected(accepted)
    this.#exported!.connected(accepted)
    this.#outgoing.attach(accepted)
    this.#hasCaughtUp = false
    this.#memory ??= new RetainedMemory(state)
    this.#echoes ??= new Echoes(state, progress.offset)
    const shared = { tag: this.#tag, memory: this.#memory, echoes: this.#echoes, outgoing: this.#outgoing }
    const { copies } = this.#exported!
    this.#connection = new BridgeConnection(accepted, { settings, context: this.#context, copies, ...shared })
    this.#exported!.isCompared = () => this.#connection?.isCompared === true
    log.info({ url, clientId: this.#clientId, protocol: link.version === 5 ? '5' : '3.1.1' }, 'the bridge is connected')
    const topic = settings.remoteStateTopic?.(this.#clientId)
    const { maximumQoS, retainAvailable = true } = connack.properties ?? {}
    const form = { qos: maximumQoS === 0 ? 0 : 1, retain: settings.retain && retainAvailable, dup: false } as const
    if (topic !== undefined) link.send({ cmd: 'publish', topic, payload: '1', messageId: maxMessageId + 1, ...form })
    this.#connection.tick(this.#host.clock.now())
  }

  #tick(): void {
    const nowMs = this.#host.clock.now()
    const { timeoutMs } = this.#outgoing
    this.#retained!.step()
    this.#exported!.step()
    this.#connector.tick(nowMs)
    const connection = this.#connection
    if (connection === undefined) return
    const { link, subscriptions } = connection
    const { progress, end } = this.#context.buffer!
    if (!this.#hasCaughtUp && progress.offset >= end) {
      this.#hasCaughtUp = true
      this.#retained!.caughtUp()
    }
    if (subscriptions.isAnswered) this.#publishState('1')
    connection.tick(nowMs)
    this.#connector.checkPrimary(nowMs, () => link.fail('the first address is reachable again'))
    this.#outgoing.tick(nowMs)
    link.tick(nowMs, timeoutMs)
  }

  #publishState(state: '0' | '1'): void {
    const topic = this.#settings.localStateTopic
    if (topic === undefined || state === this.#state) return
    recordStateTopic(this.#context.buffer!.state, topic)
    const message = new Message(this.#broker.parts.topics.named(topic), 1, true, Buffer.from(state))
    // As in Mosquitto, `out` applies to it. A `0` would arrive when it is no longer true.
    const isSentDirectly = exportedTopic(this.#settings, topic) === this.#settings.remoteStateTopic?.(this.#clientId)
    if (state === '0' || isSentDirectly) message.origin = { ...noOrigin, output: this.#settings.name }
    if (!(this.#broker.publishing.submit('bridge', message) instanceof MqttError)) this.#state = state
  }
}

/**
 * The stored id, or else one from the id of the cluster, which all nodes know also when their disks are empty. A single broker, and a
 * bridge that has run before its id was stored, take it from the random identity of the buffer.
 */
function idOf(name: string, { broker, buffer }: SinkContext): string {
  const stored = buffer?.state.get<string>(BridgeKey.id)
  if (stored !== undefined) return stored
  const origin = (buffer?.isFirstRun === true && broker!.parts.cluster.id) || buffer?.progress.stream
  const id = Buffer.from(fingerprint(`${name}/${origin}`), 'base64url').toString('hex', 0, 6)
  buffer?.state.set(BridgeKey.id, id)
  return id
}

/** The end of the buffer when it was last rewound. */
function rewoundEnd({ buffer }: SinkContext): number {
  if (buffer === undefined) return 0
  const { stream, generation } = buffer.progress
  const known = buffer.state.get<Rewind>(BridgeKey.rewind)
  if (known?.stream === stream && known.generation === generation) return known.end
  const end = known?.stream === stream ? buffer.end : 0
  buffer.state.set(BridgeKey.rewind, { stream, generation, end })
  return end
}

/** A CONNECT takes the remote session from whoever has it, and the process may have been paused since the attempt began. */
function whileSafe(dial: DialUrl, { buffer }: SinkContext, onPort: (localPort?: number) => void): DialUrl {
  return (url, opened, failed) =>
    dial(
      url,
      (stream, localPort) => {
        onPort(localPort)
        if (buffer!.mayRun()) return opened(stream)
        failed(new Error('another node may have taken over the bridge'))
        return { data() {}, closed() {} }
      },
      failed,
    )
}
