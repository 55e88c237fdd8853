import { MqttError, Reason } from '../../base/message/reason.ts'
import { UnsupportedHookUse } from './hook-arguments.ts'
import { Denied, type HookName, type MaybePromise } from './hooks.ts'

/** The result of a hook: its value, or why the request is not allowed. */
export type HookResult<T> = { readonly value: T } | { readonly denied: MqttError }

/** The hook did not answer in time. The request is denied, but does not count as a failed attempt. */
export class HookTimeoutError extends Denied {
  constructor() {
    super(Reason.notAuthorized, 'the hook timed out')
  }
}

/** The hook has neither allowed nor explicitly denied the request. */
export class HookFault extends Denied {
  /** @param kind `type-error` and `error`: what the hook has thrown. `unsupported`: it has used a feature of Aedes */
  constructor(
    readonly kind: 'no-result' | 'type-error' | 'error' | 'unsupported',
    message: string,
  ) {
    super(Reason.notAuthorized, message)
  }

  /** This is how `client.claims?.write` and `client.claims.write` end if `client` lacks the field. */
  get mayLackState(): boolean {
    return this.kind === 'no-result' || this.kind === 'type-error'
  }
}

export function unsupportedUse(hook: HookName, mistake: string): HookFault {
  return new HookFault('unsupported', `in the ${hook} hook, ${mistake}`)
}

const passingReasons: readonly Reason[] = [Reason.serverUnavailable, Reason.serverBusy, Reason.quotaExceeded]

/** A timeout, an outage or a quota: the same request may succeed later. */
export function isPassing(denied: MqttError): boolean {
  return denied instanceof HookTimeoutError || passingReasons.includes(denied.reason)
}

/** Only such a denial takes away what was allowed earlier. */
export function isDefinite(denied: MqttError): boolean {
  return !(denied instanceof HookFault) && !isPassing(denied)
}

/**
 * Calls a hook. If it answers at once, `then` runs before this function returns, so synchronous hooks cause no delay.
 * @param delay calls back after the time limit; returns a function that cancels it
 */
export function ask<T>(
  name: HookName,
  hook: () => MaybePromise<T>,
  delay: (run: () => void) => () => void,
  then: (result: HookResult<T>) => void,
): void {
  let answer: MaybePromise<T>
  try {
    answer = hook()
  } catch (error) {
    return then({ denied: denialOf(name, error) })
  }
  if (!isThenable(answer)) return then(resultOf(name, answer))
  let open = true
  const settle = (result: HookResult<T>) => {
    if (!open) return
    open = false
    cancelTimeout()
    then(result)
  }
  const cancelTimeout = delay(() => settle({ denied: new HookTimeoutError() }))
  Promise.resolve(answer).then(
    (value) => settle(resultOf(name, value)),
    (error: unknown) => settle({ denied: denialOf(name, error) }),
  )
}

// Accept any promise implementation: a promise that is taken for a value would allow the request.
function isThenable<T>(answer: T | PromiseLike<T>): answer is PromiseLike<T> {
  return typeof (answer as Partial<PromiseLike<T>> | null | undefined)?.then === 'function'
}

function resultOf<T>(name: HookName, value: T): HookResult<T> {
  if (value instanceof Error) {
    // Unlike a thrown error, a returned one is no accident.
    const denied = denialOf(name, value)
    return {
      denied: denied instanceof HookFault && denied.kind === 'error' ? new Denied(undefined, value.message) : denied,
    }
  }
  if (value === undefined) return { denied: new HookFault('no-result', `the ${name} hook returned nothing`) }
  // `user && user.isActive` can give null, 0 or ''.
  return value ? { value } : { denied: new Denied() }
}

/** Aedes takes the return codes of MQTT 3 from `error.returnCode`. */
const returnCodes = new Map<unknown, Reason>([
  [2, Reason.clientIdNotValid],
  [3, Reason.serverUnavailable],
  [4, Reason.badUserNameOrPassword],
  [5, Reason.notAuthorized],
])

function denialOf(name: HookName, error: unknown): MqttError {
  if (error instanceof MqttError) return error
  if (error instanceof UnsupportedHookUse) return unsupportedUse(name, error.message)
  // A module of hooks may have another copy of this package, or none.
  const { reason, reasonCode, returnCode, serverReference } = (error ?? {}) as Record<string, unknown>
  if (serverReference !== undefined) return unsupportedUse(name, 'error.serverReference is not supported')
  const code =
    Object.values(Reason).find((known) => known === (reason ?? reasonCode) && known >= Reason.unspecifiedError) ??
    returnCodes.get(returnCode)
  const message = error instanceof Error ? error.message : String(error)
  if (code !== undefined) return new Denied(code, message)
  return new HookFault(error instanceof TypeError ? 'type-error' : 'error', message)
}
