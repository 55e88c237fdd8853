import type { RequestHeaders } from '../../base/host.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import type { QoS } from '../../base/message/topic.ts'
import { remedies } from '../../base/message/remedies.ts'
import type { ClientCertificate } from './certificate-facts.ts'

/** The client that a request comes from. All hooks of a connection get the same object, and may add fields to it. */
export interface ClientInfo {
  readonly id: string
  readonly username: string | undefined
  /**
   * The client's tenant; undefined: none. Client ids are unique within a tenant, and topics begin with `$tenant/NAME/`.
   */
  readonly tenant: string | undefined
  /** Address and port. */
  readonly remote: string
  readonly version: 3 | 4 | 5
  /** Undefined: the client has no verified certificate, or the request is for a message that an earlier connection has left. */
  readonly certificate?: ClientCertificate | undefined
  /** Of the request that was passed to `handle`. Like `certificate`, they are not stored. */
  readonly headers?: RequestHeaders | undefined
}

export interface PublishRequest {
  /** For a client of a tenant, it begins with `$tenant/NAME/`. */
  readonly topic: string
  readonly payload: Uint8Array
  readonly qos: QoS
  readonly retain: boolean
  /** True for a will. It is checked when the client connects and when the will is published. */
  readonly will: boolean
  /** Set when a delayed message is due, or a transaction is committed: it was allowed once, and its client may be gone. */
  readonly stored?: true
}

export interface SubscribeRequest {
  /** Without `$share/group/`. */
  readonly filter: string
  readonly group: string | undefined
  readonly qos: QoS
}

/** One step of an enhanced authentication (MQTT 5.0, 4.12). */
export interface ExchangeStep {
  readonly method: string
  readonly data: Uint8Array | undefined
  /** `connect` and `reauthenticate` start an exchange, `continue` is a further message of the client. */
  readonly step: 'connect' | 'reauthenticate' | 'continue'
}

/** `done: false` sends AUTH 0x18 with the data and waits for the client's next message. */
export interface ExchangeAnswer {
  readonly done: boolean
  readonly data?: Uint8Array
  /** The authenticated user, when `done` is true. */
  readonly username?: string
}

/** Accepts a client as this user, whatever name it has sent in CONNECT. An undefined or invalid name denies it. */
export interface AuthenticatedUser {
  readonly username: string | undefined
}

export type MaybePromise<T> = T | Promise<T>

/** Only `true` allows a request. The other values are what `user && user.isActive` can give. */
type Verdict = boolean | null | undefined

/**
 * Decides about log-ins, publishes and subscriptions. A hook must return `true` to allow a request. Throw `Denied` to choose
 * the reason code for MQTT 5 clients.
 */
export interface Hooks {
  /**
   * Called for every client that does not use an exchange. `true` confirms the user name in CONNECT, which then selects the
   * permissions and owns the session. A hook that identifies the user in another way, such as by a cookie, returns `{ username }`.
   * For a client that has `headers`, `true` accepts it as anonymous.
   * After a denial or an error, the next attempt with the same user and address is delayed: by 0.25 s, and twice
   * as long each time, up to 30 s. If the credentials cannot be checked at the moment, throw `Denied` with 0x88 or
   * 0x89: this does not count as a failed attempt, nor does a missing answer.
   */
  authenticate?(client: ClientInfo, password: Uint8Array | undefined): MaybePromise<Verdict | AuthenticatedUser>
  authorizePublish?(client: ClientInfo, request: PublishRequest): MaybePromise<Verdict>
  /** Also called for each subscription of a session that a client resumes. */
  authorizeSubscribe?(client: ClientInfo, request: SubscribeRequest): MaybePromise<Verdict>
  /**
   * Handles enhanced authentication. Without it, every authentication method is refused with 0x8C. Clients without an
   * authentication method are checked by `authenticate`, or rejected if there is none.
   */
  exchange?(client: ClientInfo, step: ExchangeStep): MaybePromise<ExchangeAnswer>
}

export const hookNames = ['authenticate', 'authorizePublish', 'authorizeSubscribe', 'exchange'] as const
export type HookName = (typeof hookNames)[number]

/** A hook of Aedes has more parameters. It returns undefined before it calls back, which would deny each request. */
export function isHook(value: unknown): boolean {
  return typeof value === 'function' && value.length <= 2
}

export const hookShape =
  'must be a function with at most two parameters (a hook returns its result instead of calling back)'

/** Thrown by a hook to deny a request with a reason code and a text. */
export class Denied extends MqttError {
  constructor(reason: Reason = Reason.notAuthorized, message = 'denied') {
    super(reason, 'MQTT-3.1.4-2', message, { remedy: remedies.hook })
  }
}
