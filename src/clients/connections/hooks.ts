import type { RequestHeaders } from '../../base/host.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import type { QoS } from '../../base/message/topic.ts'
import { remedies } from '../../base/message/remedies.ts'
import type { ClientCertificate } from './certificate-facts.ts'

/** The client that a request comes from. */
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
  /** Undefined: the client has no verified certificate, or the request is for a will or a message that it has left earlier. */
  readonly certificate?: ClientCertificate | undefined
  /** Of the request that was passed to `handle`. Like `certificate`, they are known only while the client is connected. */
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

type MaybePromise<T> = T | Promise<T>

/**
 * Decides about log-ins, publishes and subscriptions. An error, `false`, `null`, or no answer in time denies the request. Throw
 * `Denied` to choose the reason code for MQTT 5 clients.
 */
export interface Hooks {
  /**
   * Called for every client that does not use an exchange. `true` confirms the user name in CONNECT, which then selects the
   * permissions and owns the session. A hook that identifies the user in another way, such as by a cookie, returns `{ username }`.
   * After a denial or an error, the next attempt with the same user and address is delayed: by 0.25 s, and twice
   * as long each time, up to 30 s. If the credentials cannot be checked at the moment, throw `Denied` with 0x88 or
   * 0x89: this does not count as a failed attempt, nor does a missing answer.
   */
  authenticate?(client: ClientInfo, password: Uint8Array | undefined): MaybePromise<void | boolean | AuthenticatedUser>
  authorizePublish?(client: ClientInfo, request: PublishRequest): MaybePromise<void | boolean>
  authorizeSubscribe?(client: ClientInfo, request: SubscribeRequest): MaybePromise<void | boolean>
  /**
   * Handles enhanced authentication. Without it, every authentication method is refused with 0x8C. Clients without an
   * authentication method are checked by `authenticate`, or accepted if there is none.
   */
  exchange?(client: ClientInfo, step: ExchangeStep): MaybePromise<ExchangeAnswer>
}

export const hookNames = ['authenticate', 'authorizePublish', 'authorizeSubscribe', 'exchange'] as const

/** A hook of Aedes has more parameters. It returns undefined before it calls back, which would allow each request. */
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

/** The hook did not answer in time. The request is denied, but does not count as a failed attempt. */
export class HookTimeoutError extends Denied {
  constructor() {
    super(Reason.notAuthorized, 'the hook timed out')
  }
}

/** The result of a hook: its value, or why it denies. */
export type HookResult<T> = { readonly value: T } | { readonly denied: MqttError }

/**
 * Calls a hook. If it answers at once, `then` runs before this function returns, so synchronous hooks cause no delay.
 * @param delay calls back after the time limit; returns a function that cancels it
 * @returns true when the answer is still to come
 */
export function ask<T>(
  hook: () => MaybePromise<T>,
  delay: (run: () => void) => () => void,
  then: (result: HookResult<T>) => void,
): boolean {
  let answer: MaybePromise<T>
  try {
    answer = hook()
  } catch (error) {
    then({ denied: denial(error) })
    return false
  }
  if (!isThenable(answer)) {
    then(resultOf(answer))
    return false
  }
  let open = true
  const settle = (result: HookResult<T>) => {
    if (!open) return
    open = false
    cancelTimeout()
    then(result)
  }
  const cancelTimeout = delay(() => settle({ denied: new HookTimeoutError() }))
  Promise.resolve(answer).then(
    (value) => settle(resultOf(value)),
    (error: unknown) => settle({ denied: denial(error) }),
  )
  return true
}

// Accept any promise implementation: a promise that is taken for a value would allow the request.
function isThenable<T>(answer: T | PromiseLike<T>): answer is PromiseLike<T> {
  return typeof (answer as Partial<PromiseLike<T>> | null | undefined)?.then === 'function'
}

function resultOf<T>(value: T): HookResult<T> {
  if (value instanceof Error) return { denied: denial(value) }
  // `user && user.isActive` can give null, 0 or ''. A hook that only throws gives undefined.
  return value !== undefined && !value ? { denied: new Denied() } : { value }
}

function denial(error: unknown): MqttError {
  if (error instanceof MqttError) return error
  // A module of hooks may have another copy of this package, or none.
  const { reason } = (error ?? {}) as { reason?: unknown }
  const code = Object.values(Reason).find((known) => known === reason && known >= Reason.unspecifiedError)
  return new Denied(code, error instanceof Error ? error.message : String(error))
}
