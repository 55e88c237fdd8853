import { ask, type HookResult } from './hooks.ts'
import type { TimingWheel } from '../../sessions/wheel.ts'
import { type Client, holdWhileConnected } from './client.ts'

/** Calls the hooks of the host program, with a time limit. */
export class HookRunner {
  readonly #wheel: TimingWheel
  readonly #now: () => number
  readonly #limits: { readonly hookSeconds: number }

  constructor(wheel: TimingWheel, now: () => number, limits: { readonly hookSeconds: number }) {
    this.#wheel = wheel
    this.#now = now
    this.#limits = limits
  }

  /** Holds the client, if there is one, until the hook answers. `then` is not called when the client has disconnected meanwhile. */
  run<T>(client: Client | undefined, hook: () => T | Promise<T>, then: (result: HookResult<T>) => void): void {
    if (client === undefined) return void ask(hook, this.#delay, then)
    holdWhileConnected<HookResult<T>>(client, (answer) => void ask(hook, this.#delay, answer), then)
  }

  readonly #delay = (run: () => void): (() => void) => {
    const timer = this.#wheel.at(this.#now() + this.#limits.hookSeconds * 1000, run)
    return () => timer.discard()
  }
}
