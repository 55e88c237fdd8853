import type { Hooks } from '../clients/connections/hooks.ts'
import { inSlices, type SliceClock, type Steps } from '../base/util/steps.ts'
import { SettingEffect, type SettingsDifference, SettingsExchange } from '../cluster/settings-exchange.ts'
import type { Config } from './config/config.ts'
import { comparedSettings, fileUsersKey } from './compared-settings.ts'
import type { ClusterNode } from '../cluster/cluster.ts'
import type { Store } from '../store/port.ts'
import { recordedSettings, recordSettings } from './recorded-settings.ts'

/** How long `rulesMismatch` may miss that a node has joined or left. */
const cacheMs = 1000

/** Gives the other nodes the settings of the current configuration, and records them for a stand-in. */
export class SettingsComparison {
  readonly exchange: SettingsExchange
  readonly #store: Store
  readonly #hooks: Hooks
  readonly #clock: SliceClock
  /** Changes with each configuration, which ends the work for the one before. */
  #version = 0
  /** The version that the other nodes have been sent. */
  #publishedVersion = 0
  readonly #nodes: ClusterNode['nodes']
  #mismatch: string | undefined = undefined
  #cachedUntilMs = -Infinity

  constructor(cluster: ClusterNode, store: Store, hooks: Hooks, clock: SliceClock) {
    const exchange = (this.exchange = new SettingsExchange(cluster.channel))
    cluster.nodes.settingsDiffer = (node) =>
      exchange.differences.length > 0 || (exchange.lastDifferencesTo(node) ?? []).length > 0
    exchange.onCompared = () => (this.#cachedUntilMs = -Infinity)
    this.#nodes = cluster.nodes
    this.#store = store
    this.#hooks = hooks
    this.#clock = clock
  }

  /** @param config with the listeners that are open */
  use(config: Config): void {
    this.#cachedUntilMs = -Infinity
    void inSlices(this.#publish(config, ++this.#version), this.#clock)
  }

  /** Why another node might allow what this one denies; undefined if they agree. Cached, as each denied delivery asks. */
  rulesMismatch(): string | undefined {
    const nowMs = this.#clock.now()
    if (nowMs >= this.#cachedUntilMs) {
      this.#mismatch = this.#findMismatch()
      this.#cachedUntilMs = nowMs + cacheMs
    }
    return this.#mismatch
  }

  /** False also if a node has not been compared with the current configuration. */
  hasSameFileUsers(): boolean {
    const { exchange } = this
    const isOfUsers = ({ settings }: SettingsDifference): boolean => settings.some(({ key }) => key === fileUsersKey)
    const agrees = (node: string): boolean =>
      this.#publishedVersion === this.#version && exchange.lastDifferencesTo(node)?.some(isOfUsers) === false
    return this.#nodes.all().every((node) => node === exchange.self || agrees(node))
  }

  stop(): void {
    this.#version++
  }

  /** An unreachable node counts with its last known settings, because it may be the one with the current files. */
  #findMismatch(): string | undefined {
    const { exchange } = this
    const others = this.#nodes.all().filter((node) => node !== exchange.self)
    if (others.length === 0) return undefined
    const differing = others.find((node) => exchange.lastDifferencesTo(node)?.some(affectsPermissions))
    if (differing !== undefined) return `nodes ${exchange.self} and ${differing} have different ACL rules or users`
    const isCompared =
      this.#publishedVersion === this.#version && others.some((node) => exchange.lastDifferencesTo(node) !== undefined)
    return isCompared
      ? undefined
      : `node ${exchange.self} has not yet compared its ACL rules and users with another node`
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
      if (step.done) {
        this.#publishedVersion = version
        this.#cachedUntilMs = -Infinity
        return this.exchange.publish(step.value)
      }
      yield
    }
  }
}

/** Authentication counts too, because it assigns the groups that ACL rules refer to. */
function affectsPermissions({ section, settings }: SettingsDifference): boolean {
  if (section === 'log-in') return settings.some(({ effect }) => effect === SettingEffect.access)
  return section === 'permissions'
}
