import type { Hooks } from '../peers/connections/hooks.ts'
import { inSlices, type SliceClock, type Steps } from '../base/util/steps.ts'
import { SettingsExchange } from '../cluster/settings-exchange.ts'
import type { Config } from './config/config.ts'
import { comparedSettings } from './compared-settings.ts'
import type { ClusterNode } from '../cluster/cluster.ts'
import type { Store } from '../store/port.ts'
import { recordedSettings, recordSettings } from './recorded-settings.ts'

/** Gives the other nodes the settings of the current configuration, and records them for a stand-in. */
export class SettingsComparison {
  readonly exchange: SettingsExchange
  readonly #store: Store
  readonly #hooks: Hooks
  readonly #clock: SliceClock
  /** Changes with each configuration, which ends the work for the one before. */
  #version = 0

  constructor(cluster: ClusterNode, store: Store, hooks: Hooks, clock: SliceClock) {
    const exchange = (this.exchange = new SettingsExchange(cluster.channel))
    cluster.nodes.settingsDiffer = (node) =>
      exchange.differences.length > 0 || (exchange.lastDifferencesTo(node) ?? []).length > 0
    this.#store = store
    this.#hooks = hooks
    this.#clock = clock
  }

  /** @param config with the listeners that are open */
  use(config: Config): void {
    void inSlices(this.#publish(config, ++this.#version), this.#clock)
  }

  stop(): void {
    this.#version++
  }

  *#publish(config: Config, version: number): Steps<void> {
    const store = this.#store
    // The digests of large files take seconds, and the other settings apply already.
    const before = store.replica && recordedSettings(store)
    if (before) recordSettings(store, config, before.compared)
    const steps = comparedSettings(config, this.#hooks)
    while (version === this.#version) {
      const step = steps.next()
      if (step.done && store.replica) recordSettings(store, config, step.value)
      if (step.done) return this.exchange.publish(step.value)
      yield
    }
  }
}
