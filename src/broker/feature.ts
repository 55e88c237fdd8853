import type { Steps } from '../base/util/steps.ts'
import type { Recovered } from '../store/port.ts'
import type { BrokerSettings } from './options.ts'

/** A part that follows the life of its broker. Features drain and stop in the reverse order of their other steps. */
export interface Feature {
  /** Runs after the sessions and retained messages are restored, and before the first connection. */
  restore?(recovered: Recovered): Steps<void>
  /** The configuration was reloaded. */
  configure?(settings: BrokerSettings): void
  tick?(nowMs: number): void
  /** The clients are about to be disconnected. */
  drain?(): void
  /** The store is about to be closed. */
  stop?(): void
}
