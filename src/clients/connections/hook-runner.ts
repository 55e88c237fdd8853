import { asBuffer } from '../../base/message/bytes.ts'
import type { TimingWheel } from '../../sessions/wheel.ts'
import { type Client, holdWhileConnected } from './client.ts'
import { argumentFor, changeOfClient, changeOfRequest, type HookClient } from './hook-arguments.ts'
import { ask, HookFault, type HookResult, unsupportedUse } from './hook-results.ts'
import type { ExchangeAnswer, ExchangeStep, HookName, Hooks, PublishRequest, SubscribeRequest } from './hooks.ts'

type Then<T = unknown> = (result: HookResult<T>) => void

/** Whom a hook is asked about. */
export interface HookSubject {
  readonly info: HookClient
  /** Nothing is read from it until the hook answers. The answer is dropped if it has disconnected meanwhile. */
  readonly waiting?: Client | undefined
  /** `info` was rebuilt from stored data, so a hook may fail for lack of what `authenticate` has added. */
  readonly isRebuilt?: boolean
}

/** Calls the hooks of the host program, with a time limit. The hook of each method must exist. */
export class HookRunner {
  /** Called for each answer that shows a mistake in a hook. */
  readonly faultListeners = new Set<(hook: HookName, fault: HookFault) => void>()
  readonly #hooks: Hooks
  readonly #wheel: TimingWheel
  readonly #now: () => number
  readonly #limits: { readonly hookSeconds: number }

  constructor(hooks: Hooks, wheel: TimingWheel, now: () => number, limits: { readonly hookSeconds: number }) {
    this.#hooks = hooks
    this.#wheel = wheel
    this.#now = now
    this.#limits = limits
  }

  authenticate(subject: HookSubject, password: Uint8Array | undefined, then: Then): void {
    const hook = () => this.#hooks.authenticate!(subject.info, password && asBuffer(password))
    this.#run('authenticate', subject, hook, then)
  }

  exchange(subject: HookSubject, step: ExchangeStep, then: Then<ExchangeAnswer>): void {
    this.#run('exchange', subject, () => this.#hooks.exchange!(subject.info, step), then)
  }

  authorizePublish(subject: HookSubject, given: PublishRequest, then: Then): void {
    const request = { ...given, payload: asBuffer(given.payload) }
    const argument = argumentFor(request)
    const hook = () => this.#hooks.authorizePublish!(subject.info, argument)
    this.#run('authorizePublish', subject, hook, then, () => changeOfRequest(request, argument))
  }

  authorizeSubscribe(subject: HookSubject, request: SubscribeRequest, then: Then): void {
    const argument = argumentFor(request)
    const hook = () => this.#hooks.authorizeSubscribe!(subject.info, argument)
    this.#run('authorizeSubscribe', subject, hook, then, (value) => changeOfRequest(request, argument, value))
  }

  /** For a caller that must ask again, because an error of the hook can be a denial as well as an outage. */
  reportUndecided(hook: HookName, denied: Error): void {
    if (denied instanceof HookFault && denied.kind === 'error') this.#report(hook, denied)
  }

  #run<T>(
    name: HookName,
    { info, waiting, isRebuilt = false }: HookSubject,
    hook: () => T | Promise<T>,
    then: Then<T>,
    changeOfOwnRequest?: (value: T) => string | undefined,
  ): void {
    const checked = (result: HookResult<T>): HookResult<T> => {
      const change = changeOfClient(info) ?? ('value' in result ? changeOfOwnRequest?.(result.value) : undefined)
      if ('value' in result && change !== undefined) result = { denied: unsupportedUse(name, change) }
      const fault = 'denied' in result && result.denied instanceof HookFault ? result.denied : undefined
      if (fault && fault.kind !== 'error' && !(isRebuilt && fault.mayLackState)) this.#report(name, fault)
      return result
    }
    const start = (answer: Then<T>): void => void ask(name, hook, this.#delay, (result) => answer(checked(result)))
    if (waiting === undefined) start(then)
    else holdWhileConnected<HookResult<T>>(waiting, start, then)
  }

  #report(hook: HookName, fault: HookFault): void {
    for (const listener of this.faultListeners) listener(hook, fault)
  }

  readonly #delay = (run: () => void): (() => void) => {
    const timer = this.#wheel.at(this.#now() + this.#limits.hookSeconds * 1000, run)
    return () => timer.discard()
  }
}
