import { Denied, type Hooks } from '../../src/clients/connections/hooks.ts'
import type { SimulationRandom } from './random.ts'

/** The clock that delays the answers. */
export interface HookTime {
  after(delayMs: number, run: () => void): void
}

/** A promise that resolves by the simulated clock instead of the microtask queue. */
function after<T>(time: HookTime, delayMs: number, answer: () => T): Promise<T> {
  const promise = new Promise<T>(() => {})
  const then = (resolved: (value: T) => void, rejected: (fault: unknown) => void) => {
    time.after(delayMs, () => {
      let value: T
      try {
        value = answer()
      } catch (fault) {
        return rejected(fault)
      }
      resolved(value)
    })
  }
  return Object.assign(promise, { then })
}

/** Hooks that deny topics below `deny/`. They answer immediately or after a random delay. */
export function decidingHooks(time: HookTime, random: SimulationRandom, slowMs: number): Hooks {
  const say = (allowed: boolean): boolean | Promise<boolean> => {
    const answer = () => {
      if (!allowed && random.chance(0.5)) throw new Denied()
      return allowed
    }
    if (slowMs === 0 || random.chance(0.3)) return answer()
    return after(time, random.between(0, slowMs), answer)
  }
  return {
    authenticate: () => say(true),
    authorizePublish: (_client, { topic }) => say(!topic.startsWith('deny/')),
    authorizeSubscribe: () => say(true),
  }
}

/** Hooks that allow everything after a delay. */
export function slowHooks(time: HookTime, delayMs: number): Hooks {
  return { authorizePublish: () => after(time, delayMs, () => true) }
}
