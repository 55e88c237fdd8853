import { refuseAssignedHooks } from './clients/connections/hook-arguments.ts'
import type { HookRunner } from './clients/connections/hook-runner.ts'
import { hookNames, type Hooks } from './clients/connections/hooks.ts'
import { silentLog } from './admin/api/log-level.ts'
import type { Observer } from './clients/monitoring/observer.ts'
import { loadConfig } from './node/config/config.ts'
import { checkOptions, givenLimits, type LimitOptions, optionPrefix } from './node/config/options.ts'
import type { BridgeOptions, ConnectorSettings, DeviceOptions, OutputSettings } from './node/config/outputs/sections.ts'
import type { Log } from './base/host.ts'
import { asError } from './base/message/reason.ts'
import type { QoS } from './base/message/topic.ts'
import { type BrokerMethods, brokerMethods } from './library/client/methods.ts'
import { ownMessageOf, type PublishOptions } from './library/client/publish-options.ts'
import { unlessAborted } from './library/client/waiting.ts'
import { ConfirmedPublisher } from './library/embedded/publish.ts'
import type { SubscribeOptions } from './library/embedded/source.ts'
import type { MessageListener } from './library/embedded/subscription.ts'
import { ProgramSubscriptions } from './library/embedded/subscriptions.ts'
import { checkGivenStream, type GivenRequest, type GivenStream } from './base/platform/net/given-streams.ts'
import type { AdminApi } from './admin/http/api.ts'
import { AdminProblem } from './admin/http/problem.ts'
import { startNode } from './node/node.ts'
import { availableMemory } from './base/platform/process/memory.ts'
import { containsStore } from './base/platform/files/data-location.ts'
import { readText } from './base/platform/files/read-file.ts'

export type { ClientCertificate } from './clients/connections/certificate-facts.ts'
export { Denied } from './clients/connections/hooks.ts'
export type {
  ClientInfo,
  ExchangeAnswer,
  ExchangeStep,
  Hooks,
  AuthenticatedUser,
  PublishRequest,
  SubscribeRequest,
} from './clients/connections/hooks.ts'
export type {
  AdminMethods,
  BanMethods,
  DeadLetterMethods,
  DelayedMethods,
  Explanation,
  KickOptions,
  PageOptions,
  QueuedMessage,
  QueueMethods,
  QueueOptions,
  RetainedListOptions,
  RetainedMessage,
  RetainedSetOptions,
  RetainedSummary,
  SessionListOptions,
  SessionOwner,
  WhyOptions,
} from './admin/methods.ts'
export type { ErrorCode } from './admin/api/error-codes.ts'
export type { CalledDevice, CallOptions } from './library/client/call-device.ts'
export type { MessageProperties } from './library/client/publish-options.ts'
export type { ReceivedMessage } from './library/embedded/subscription.ts'
export type { BrokerMethods, MessageListener, PublishOptions, SubscribeOptions }
export { AdminProblem }
export type { ListPage } from './admin/api/pages.ts'
export type { BrokerStatus } from './admin/api/status.ts'
export type { SessionDetails, SessionSummary } from './admin/api/sessions.ts'
export type { DeviceItem, DeviceSummary } from './admin/api/devices.ts'
export type { DeviceMethods } from './admin/devices/methods.ts'
export type { CommandItem, RecipientItem, SentCommand } from './admin/api/commands.ts'
export type { DesiredAcceptance, DesiredChange, DesiredRemoval } from './admin/api/desired.ts'
export type { DesiredMethods } from './admin/desired/methods.ts'
export type { CommandMethods, CommandOptions } from './admin/commands/methods.ts'
export type { RecipientReason, RecipientResult, RecipientState } from './fleet/commands/states.ts'
export type { GroupSummary, SourceDetails, SourceSummary } from './admin/api/destinations.ts'
export type { SourceMessage, StreamMethods, WorkQueueMethods } from './admin/destinations/methods.ts'
export type { OutputExplanation, OutputPreview, OutputSummary } from './admin/api/outputs.ts'
export type { BanItem, LoopItem } from './admin/api/bans.ts'
export type { StoredDefinition, StoredOutput } from './admin/api/stored-outputs.ts'
export type { OutputMethods, StoredOutputMethods } from './admin/outputs/methods.ts'
export type { DeadLetterItem, DelayedItem } from './admin/api/stored-messages.ts'
export type { Recipient, SubscriptionSummary } from './admin/api/subscriptions.ts'
export { defaultLimits, type Limits } from './clients/limits/limits.ts'
export type { BridgeOptions, ConnectorSettings, LimitOptions, OutputSettings }
export { ConfigError } from './node/config/problem.ts'
export type { Log } from './base/host.ts'
export { MqttError, Reason } from './base/message/reason.ts'
export type { QoS } from './base/message/topic.ts'
export { ListenError } from './node/node.ts'
export { DataFolderError } from './base/platform/files/data-folder.ts'
export { ReplicaError } from './store/replica/database.ts'
export { version } from './base/version.ts'

export interface BrokerOptions extends Hooks {
  /** `tcp://`, `tls://`, `ws://` or `wss://host:port`; default: loopback, TCP 1883 and WebSocket 8083. */
  readonly listen?: string | readonly string[]
  /** Data directory. Without it, and without `config`, everything is in memory only. */
  readonly data?: string
  /** Keeps a copy of `data` in PostgreSQL: `postgres://user:password@host/database`. `config` has further settings. */
  readonly replica?: string
  /** A configuration file (YAML); `listen`, `limits` and `allowPublic` take precedence over it. */
  readonly config?: string
  readonly limits?: LimitOptions
  /** As the section of the configuration file. An entry replaces one with the same name in `config`. */
  readonly outputs?: Readonly<Record<string, OutputSettings>>
  /** As `outputs`. */
  readonly bridges?: Readonly<Record<string, BridgeOptions>>
  /** As `outputs`. They are the destinations for `storedOutputs`. */
  readonly connectors?: Readonly<Record<string, ConnectorSettings>>
  /** The section `devices`, with the keys of the configuration file. It replaces the section of the file. */
  readonly devices?: DeviceOptions
  /** Accept clients of other machines although there is no `authenticate`. */
  readonly allowPublic?: boolean
  /** Origins of web pages that may connect through `handle` or a listener; `*` allows all. Default: pages of the same host. */
  readonly origins?: readonly string[]
  /** Addresses and networks of proxies whose `X-Forwarded-For` names the client of a request for `handle`. */
  readonly proxy?: readonly string[]
  /** The broker's log, for example `pino()`. Default: none. */
  readonly log?: Log
}

/** Events of a broker by name. */
export interface BrokerEvents {
  /** A client has connected. */
  connected: {
    readonly id: string
    readonly username: string | undefined
    readonly tenant: string | undefined
    readonly remote: string
  }
  disconnected: { readonly id: string; readonly reason: string }
  subscribed: { readonly id: string; readonly filter: string; readonly qos: QoS }
  unsubscribed: { readonly id: string; readonly filter: string }
  /** A client's message was accepted. */
  published: {
    readonly id: string
    readonly topic: string
    readonly payload: Uint8Array
    readonly qos: QoS
    readonly retain: boolean
  }
  /** A message for this client was not delivered. It is lost, unless `isDeadLetter` is set. */
  lost: { readonly id: string; readonly topic: string; readonly reason: string; readonly isDeadLetter?: true }
  /** The broker has stopped serving: its disk has failed, another broker has its replica (`ReplicaError`), or it has left its cluster. */
  failed: { readonly error: Error }
}

export interface GodwitBroker extends BrokerMethods {
  /** Addresses with the actual ports. */
  readonly listeners: readonly { readonly url: string }[]
  /** Number of connected clients. */
  readonly clients: number
  /**
   * Publishes as the broker itself, without permission checks.
   * @returns false if it is refused: a queue or the disk is full, the replica is not reachable, the queue or stream in its
   *   topic does not exist, or the broker is closed or being drained
   * @throws MqttError for an invalid topic, TypeError for a field of the wrong type
   */
  publish(message: PublishOptions): boolean
  /** As `publish`, but with QoS 1 by default. Resolves when what the broker stores of the message is on disk, and rejects with the reason of a refusal. */
  publishAsync(message: PublishOptions): Promise<void>
  /**
   * Calls `listener` with the messages that a client with this filter would get, without permission checks. A job of a queue is
   * acknowledged when the listener has finished, and returns to the queue if it fails.
   * @returns a function that ends the subscription
   * @throws MqttError for an invalid filter, or if the subscription is refused
   */
  subscribe(filter: string, listener: MessageListener, options?: SubscribeOptions): Promise<() => void>
  /**
   * Serves an MQTT client on a duplex stream that the program has accepted.
   * @param request the HTTP request of a WebSocket, for the client's address, its `Origin` and the headers that hooks get. It may lack `headers`
   */
  readonly handle: (stream: GivenStream, request?: GivenRequest) => void
  /** Adds a listener for an event. @returns a function that removes it */
  on<Name extends keyof BrokerEvents>(name: Name, listener: (event: BrokerEvents[Name]) => void): () => void
  /** Closes the listeners, disconnects all clients and closes the store. */
  close(): Promise<void>
}

/**
 * Starts a broker in this process.
 *
 *     const broker = await createBroker({ listen: 'tcp://127.0.0.1:1883' })
 *
 * @throws ConfigError when an option is wrong, ListenError when a listener cannot be opened, ReplicaError when the replica
 * cannot be used; nothing runs then
 */
export async function createBroker(options: BrokerOptions = {}): Promise<GodwitBroker> {
  checkOptions(options, optionKinds)
  const { listen, data, config: file, limits, origins, proxy, log = silentLog } = options
  const config = loadConfig({
    flags: {
      ...(listen !== undefined && { listen: typeof listen === 'string' ? [listen] : listen }),
      config: file,
      data,
      replica: options.replica,
      durability: data === undefined && file === undefined ? 'memory' : undefined,
      allowPublic: options.allowPublic ?? (options.authenticate ? true : undefined),
    },
    nameOf: (option) => optionPrefix + option,
    sections: options,
    env: {},
    readFile: readText,
    containsStore,
    memory: availableMemory(),
    adminByDefault: false,
    hooks: options,
  })
  const events = new BrokerEmitter(log)
  const given = givenLimits(limits)
  const growsWindow = config.growsWindow === true && given.inflightMessages === undefined
  const listeners = config.listeners.map((listener) => ({ ...listener, origins: origins ?? listener.origins }))
  const node = await startNode({ ...config, listeners, limits: { ...config.limits, ...given }, growsWindow }, log, {
    hooks: options,
    observer: events.observer,
    givenStreams: { origins, proxy },
    draining: (graceMs): Promise<void> => subscriptions.finish(graceMs),
  })
  const subscriptions = new ProgramSubscriptions(node.broker, options.log ?? consoleLog)
  const publisher = new ConfirmedPublisher(node.broker)
  void node.failed.then((error) => {
    subscriptions.abort()
    publisher.end(error)
    events.emit('failed', { error })
  })
  const close = (): Promise<void> => node.drain().finally(() => publisher.end())
  void node.left.then(async () => {
    const error = await close().then(() => new Error('the node has been drained, and has left its cluster'), asError)
    events.emit('failed', { error })
  })
  const call: AdminApi['call'] = (method, target, body) =>
    node.isStopping && method !== 'GET'
      ? Promise.reject(new AdminProblem(503, 'closed', 'the broker is closed'))
      : node.api.call(method, target, body)
  if (options.log === undefined) printHookFaults(node.broker.parts.hookRunner)
  const broker: GodwitBroker = {
    listeners: node.listeners,
    get clients() {
      return node.clients - subscriptions.online
    },
    publish: (message) => node.broker.inject(ownMessageOf(message, 0)),
    publishAsync: (message) => publisher.publish(message),
    subscribe: (filter, listener, more) => subscriptions.add(filter, listener, more),
    handle(stream, request) {
      checkGivenStream(stream, request)
      node.handle(stream, request)
    },
    on: (name, listener) => events.on(name, listener),
    close,
    ...brokerMethods((signal) => () => ({
      async call(...request) {
        signal?.throwIfAborted()
        return unlessAborted(call(...request), signal)
      },
    })),
  }
  return refuseAssignedHooks(broker, hookNames)
}

/** A program without a log does not see alarms. */
function printHookFaults({ faultListeners }: HookRunner): void {
  const printed = new Set<string>()
  faultListeners.add((hook, { kind, message }) => {
    if (printed.has(hook + kind)) return
    printed.add(hook + kind)
    print({ hook, fault: message }, 'a hook has neither allowed nor denied a request; it must return true or false')
  })
}

/** A program without a log must still learn that its listener fails. */
const consoleLog: Pick<Log, 'warn' | 'error'> = { warn: print, error: print }

function print(fields: object, message: string): void {
  // oxlint-disable-next-line no-console -- see `consoleLog`
  console.error('godwit: %s', message, fields)
}

const optionKinds = {
  listen: 'texts',
  data: 'text',
  replica: 'text',
  config: 'text',
  limits: 'limits',
  outputs: 'section',
  bridges: 'section',
  connectors: 'section',
  devices: 'section',
  allowPublic: 'boolean',
  origins: 'origins',
  proxy: 'networks',
  log: 'log',
  authenticate: 'hook',
  authorizePublish: 'hook',
  authorizeSubscribe: 'hook',
  exchange: 'hook',
} as const

type ObservedEvent = Exclude<keyof BrokerEvents, 'failed'>

/** Event listeners. A method of `observer` exists only after `on` for its event, so unused events cost nothing. */
class BrokerEmitter {
  readonly observer: Observer = {}
  readonly #log: Log
  readonly #listeners = new Map<keyof BrokerEvents, Set<(event: never) => void>>()

  constructor(log: Log) {
    this.#log = log
  }

  on<Name extends keyof BrokerEvents>(name: Name, listener: (event: BrokerEvents[Name]) => void): () => void {
    const names = [...Object.keys(this.#emitters), 'failed']
    if (!names.includes(name)) throw new TypeError(`there is no event "${name}"; the events are ${names.join(', ')}`)
    const listeners = this.#listeners.get(name) ?? new Set()
    this.#listeners.set(name, listeners.add(listener))
    if (name !== 'failed') Object.assign(this.observer, { [name]: this.#emitters[name as ObservedEvent] })
    return () => void listeners.delete(listener)
  }

  emit<Name extends keyof BrokerEvents>(name: Name, event: BrokerEvents[Name]): void {
    for (const listener of this.#listeners.get(name) ?? [])
      try {
        listener(event as never)
      } catch (err) {
        this.#log.error({ err, event: name }, 'an event listener threw an error')
      }
  }

  readonly #emitters: Required<Pick<Observer, ObservedEvent>> = {
    connected: (client) => this.emit('connected', client),
    disconnected: (client) => this.emit('disconnected', client),
    subscribed: (id, filter, qos) => this.emit('subscribed', { id, filter, qos }),
    unsubscribed: (id, filter) => this.emit('unsubscribed', { id, filter }),
    published: (message, id) => {
      const { qos, retain, topic } = message
      this.emit('published', { id, topic: topic.name, payload: message.payload(), qos, retain })
    },
    lost: (reason, id, topic, isDeadLetter) =>
      this.emit('lost', { id, topic, reason, ...(isDeadLetter && { isDeadLetter }) }),
  }
}
