import type { Check, RecentMessageRecord } from './api/diagnostics.ts'
import { api } from './api/index.ts'
import type { MessageContent, ShownContent } from './api/messages.ts'
import type { ListPage } from './api/pages.ts'
import type { Purged, PurgeOptions, QueueItem, QueueSearch } from './api/queue.ts'
import type { RetainedItem, RetainedSearch } from './api/retained.ts'
import type { SessionDetails, SessionFilter, SessionName, SessionOrder, SessionSummary } from './api/sessions.ts'
import type { BrokerStatus } from './api/status.ts'
import type { Recipient, SubscriptionFilter, SubscriptionSummary } from './api/subscriptions.ts'
import { type Verdict, verdictOf } from './api/verdict.ts'
import type { Reason } from '../base/message/reason.ts'
import { type AccessMethods, accessMethods } from './access/methods.ts'
import { type CommandMethods, commandMethods } from './commands/methods.ts'
import { type Api, localCalls, unlessMissing } from './http/requests.ts'
import { type StreamMethods, streamMethods, type WorkQueueMethods, workQueueMethods } from './destinations/methods.ts'
import { type DesiredMethods, desiredMethods } from './desired/methods.ts'
import { type DeviceMethods, deviceMethods } from './devices/methods.ts'
import { type OutputMethods, outputMethods, type StoredOutputMethods, storedOutputMethods } from './outputs/methods.ts'
import { type RouteMethods, routeMethods } from './http/route-methods.ts'
import type { PossibleMessage } from './messages/why.ts'

export interface PageOptions {
  /** Most items on the page, 1 to 1000. Default: 100. */
  readonly limit?: number
  /** `next` of the previous page. */
  readonly cursor?: string | undefined
}

/** Whose session it is. */
export type SessionOwner = Omit<SessionName, 'id'>

export interface SessionListOptions extends PageOptions, Omit<SessionFilter, 'id'> {
  /** Default: `client`. */
  readonly sort?: SessionOrder
  readonly descending?: boolean
}

export interface KickOptions extends SessionOwner {
  /** For MQTT 5. Default: 0x98, administrative action. */
  readonly reasonCode?: Reason
  /** Reason string, for MQTT 5. */
  readonly reason?: string
}

interface TenantOptions {
  readonly tenant?: string | undefined
}

/** A retained message without its payload. */
export type RetainedSummary = Omit<RetainedItem, keyof ShownContent>

export interface RetainedMessage extends RetainedSummary, Pick<ShownContent, 'properties'> {
  readonly payload: Uint8Array
}

export interface RetainedListOptions extends PageOptions, Partial<RetainedSearch> {}

/** Default: QoS 0, without properties and expiry. */
export interface RetainedSetOptions
  extends TenantOptions, Partial<Pick<MessageContent, 'qos' | 'properties' | 'expiresAt'>> {}

export interface QueueOptions extends Partial<QueueSearch>, Pick<PageOptions, 'limit'> {}

/** A queued or in-flight message. */
export interface QueuedMessage extends Omit<QueueItem, 'payload' | 'encoding'> {
  /** Undefined if the message is damaged, or was not kept after it was sent. */
  readonly payload: Uint8Array | undefined
}

export interface QueueMethods {
  /** The messages from position `from` on. The next page, if there is one, begins at `next`. */
  peek(options?: QueueOptions): Promise<{ readonly items: readonly QueuedMessage[]; readonly next?: number }>
  /** Deletes messages. If there is a `next`, it has not seen the messages from there on. */
  purge(options?: Partial<QueueSearch & PurgeOptions>): Promise<Purged>
}

/** The message that `why` is about. Default: QoS 1, an empty payload, from somebody who may publish it. */
export interface WhyOptions extends TenantOptions, Partial<Omit<PossibleMessage, 'topic'>> {}

export interface Explanation extends Verdict {
  /** The node with the session of the client. */
  readonly node: string
  /** What decides about the delivery, in this order. */
  readonly checks: readonly Check[]
  /** What happened to earlier messages on the topic. */
  readonly recent: readonly RecentMessageRecord[]
}

const bans = {
  /** The newest first. */
  list: ['list', 'options?'],
  /** Disconnects and refuses the clients that match all given fields, on all nodes. */
  add: ['add', 'options'],
  /** Removes the bans that have the given fields. */
  delete: ['delete', 'options'],
  /** Clients that have reconnected in a loop in the last ten minutes. */
  loops: ['loops', 'options?'],
} as const
export type BanMethods = RouteMethods<typeof api.bans, typeof bans>

const deadLetters = {
  /** The latest first. With filters, follow `next` also after a short or empty page. */
  list: ['list', 'options?'],
  /** Sends the selected letters again, and removes them. Those that cannot be sent are counted in `remaining`. */
  replay: ['replayAll', 'options'],
  delete: ['deleteAll', 'options'],
} as const
export type DeadLetterMethods = RouteMethods<typeof api.deadLetters, typeof deadLetters>

const delayed = {
  /** The next one first. */
  list: ['list', 'options?'],
  /** Cancels the selected messages. */
  delete: ['deleteAll', 'options'],
} as const
export type DelayedMethods = RouteMethods<typeof api.delayed, typeof delayed>

/** Shows and changes the state of the broker; in a cluster, of all nodes. The methods reject with an `AdminProblem`. */
export interface AdminMethods extends AccessMethods {
  readonly sessions: {
    list(options?: SessionListOptions): Promise<ListPage<SessionSummary>>
    /** Undefined: there is none. */
    get(id: string, owner?: SessionOwner): Promise<SessionDetails | undefined>
    /** Ends a session: its client is disconnected, its subscriptions and queue are deleted. */
    delete(id: string, options?: SessionOwner & { readonly will?: boolean }): Promise<SessionSummary>
  }
  /** Which devices report, which are silent, and why. */
  readonly devices: DeviceMethods
  /** Commands for devices, with an outcome for each device. */
  readonly commands: CommandMethods
  /** The values that devices should have, and how far they have converged. */
  readonly desired: DesiredMethods
  /** Disconnects a client. Its session is kept if it is persistent. */
  kick(id: string, options?: KickOptions): Promise<SessionSummary>
  readonly subscriptions: {
    list(options?: PageOptions & SubscriptionFilter): Promise<ListPage<SubscriptionSummary>>
    /** The sessions that a message on this topic is for. */
    match(topic: string, options?: PageOptions & TenantOptions): Promise<ListPage<Recipient>>
  }
  readonly retained: {
    /** Sorted by topic. Only the first page has `total`. */
    list(options?: RetainedListOptions): Promise<Omit<ListPage<RetainedSummary>, 'total'> & { readonly total?: number }>
    /** Undefined: the topic has none. */
    get(topic: string, options?: TenantOptions): Promise<RetainedMessage | undefined>
    /** Publishes a retained message. Resolves when it is on disk. */
    set(topic: string, payload: string | Uint8Array, options?: RetainedSetOptions): Promise<RetainedSummary>
    /** Deletes the message of a topic; subscribers get an empty one. */
    delete(topic: string, options?: TenantOptions): Promise<RetainedSummary>
  }
  /** The queue of a session. */
  queue(id: string, owner?: SessionOwner): QueueMethods
  /** Named queues: `$queue/NAME`. */
  readonly queues: WorkQueueMethods
  readonly streams: StreamMethods
  /** Outputs and bridges. */
  readonly outputs: OutputMethods
  readonly storedOutputs: StoredOutputMethods
  readonly bans: BanMethods
  readonly deadLetters: DeadLetterMethods
  /** Messages that were published to `$delayed/SECONDS/TOPIC`. */
  readonly delayed: DelayedMethods
  /** Explains whether a client gets a message on a topic. Nothing is published. */
  why(client: string, topic: string, options?: WhyOptions): Promise<Explanation>
  status(): Promise<BrokerStatus>
}

export function adminMethods(server: Api): AdminMethods {
  const call = localCalls(server)
  return {
    ...accessMethods(call),
    sessions: {
      list: (options = {}) => call(api.sessions.list, options),
      get: (id, owner) => unlessMissing(call(api.sessions.show, { ...owner, id })),
      delete: (id, options) => call(api.sessions.delete, { ...options, id }),
    },
    devices: deviceMethods(call),
    commands: commandMethods(call),
    desired: desiredMethods(call),
    kick: (id, options) => call(api.sessions.disconnect, { ...options, id }),
    subscriptions: {
      list: (options = {}) => call(api.subscriptions.list, options),
      match: (topic, options) => call(api.subscriptions.match, { ...options, topic }),
    },
    retained: {
      list: (options = {}) => call(api.retained.list, options),
      async get(topic, options) {
        const found = await unlessMissing(call(api.retained.get, { ...options, topic, payload: true }))
        if (found === undefined) return undefined
        const { payload = '', encoding, ...rest } = found
        return { ...rest, payload: Buffer.from(payload, encoding) }
      },
      set: (topic, payload, options) =>
        call(api.retained.set, {
          ...options,
          topic,
          ...(typeof payload === 'string'
            ? { payload }
            : { payload: Buffer.from(payload).toString('base64'), encoding: 'base64' }),
        }),
      delete: (topic, options) => call(api.retained.delete, { ...options, topic }),
    },
    queue: (id, owner) => ({
      async peek(options) {
        const page = await call(api.sessionQueue.show, { ...options, ...owner, id, payload: true })
        return { ...page, items: page.items.map(withBytes) }
      },
      purge: (options) => call(api.sessionQueue.purge, { ...options, ...owner, id }),
    }),
    queues: workQueueMethods(call),
    streams: streamMethods(call),
    outputs: outputMethods(call),
    storedOutputs: storedOutputMethods(call),
    bans: routeMethods(call, api.bans, bans),
    deadLetters: routeMethods(call, api.deadLetters, deadLetters),
    delayed: routeMethods(call, api.delayed, delayed),
    async why(client, topic, options = {}) {
      const about = { ...options, topic }
      const { from } = options
      const publisher = from === undefined ? [] : (await call(api.diagnostics.whyPublisher, { ...about, from })).checks
      const subscriber = await call(api.diagnostics.why, { ...about, client })
      const checks = [...publisher, ...subscriber.checks]
      return { ...subscriber, checks, ...verdictOf(checks) }
    },
    status: () => call(api.diagnostics.status, {}),
  }
}

function withBytes({ payload, encoding, ...rest }: QueueItem): QueuedMessage {
  return { ...rest, payload: payload === undefined ? undefined : Buffer.from(payload, encoding) }
}
