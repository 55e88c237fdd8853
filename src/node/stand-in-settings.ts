import type { Broker } from '../broker/broker.ts'
import type { ClusterNode } from '../cluster/cluster.ts'
import { type SettingsDifference, SettingsExchange } from '../cluster/settings-exchange.ts'
import type { LoadedOutput } from '../outputs/definition.ts'
import { waitingOutput } from '../outputs/waiting.ts'
import { fileUsersKey, outputDigest } from './compared-settings.ts'
import type { Config } from './config/config.ts'
import type { RecordedSettings } from './recorded-settings.ts'

/**
 * Keeps the configuration of its host from deciding about the messages of a stand-in.
 *
 *   limits, queues, streams, buffers    are those that the failed node has recorded
 *   targets of outputs                  are the host's if they are the same; otherwise the buffer only fills
 *   users and rules                     are the host's; if they are not the same, what they refuse is kept
 *   the drain                           uses only nodes that would keep the same messages
 */
export class StandInSettings {
  /** Compares the recorded settings with those of the running nodes. Undefined before `compare`. */
  exchange: SettingsExchange | undefined = undefined
  readonly #recorded: RecordedSettings
  #hostConfig: Config
  #review = (): void => {}

  constructor(recorded: RecordedSettings, hostConfig: Config) {
    this.#recorded = recorded
    this.#hostConfig = hostConfig
  }

  /** Call it at each reload. */
  useHostConfig(hostConfig: Config): void {
    this.#hostConfig = hostConfig
    this.#review()
  }

  /** The configuration of the stand-in on a host with this one. */
  configOf(hostConfig: Config): Config {
    const { limits, overflow, durability, durabilityByTopic, deadLetters, ...recorded } = this.#recorded
    return {
      ...hostConfig,
      // The host may be of a later release, with further limits.
      limits: { ...hostConfig.limits, ...limits },
      overflow,
      durability,
      durabilityByTopic,
      deadLetters,
      destinations: new Map(recorded.destinations),
      tenants: { named: new Map(recorded.namedTenants), others: recorded.otherTenants },
    }
  }

  outputs(ofHost: readonly LoadedOutput[]): readonly LoadedOutput[] {
    const why = 'its node is down, and the node that runs the stand-in does not have the same output'
    return this.#recorded.outputs.map(({ buffer, kind, digest }) => {
      const same = ofHost.find((one) => one.name === buffer.name && outputDigest(one, this.#hostConfig) === digest)
      return same ? { ...same, ...buffer } : waitingOutput(buffer, kind, why)
    })
  }

  /** Call it before the broker is restored. @param host the name of the node that runs the stand-in */
  compare(broker: Broker, cluster: ClusterNode, host: string): void {
    const { permissions } = broker.parts
    const { compared, authNames } = this.#recorded
    const exchange = (this.exchange = new SettingsExchange(cluster.channel, { onlyListens: true }))
    let hasWarned = false
    exchange.publish(compared)
    permissions.areOfOtherNode = true
    exchange.onCompared = this.#review = () => {
      const differences = exchange.lastDifferencesTo(host)
      if (differences === undefined) return
      const missingListeners = authNames.filter((name) => !this.#hostConfig.listenerAuth?.has(name))
      const differs = missingListeners.length > 0 || differences.some(isOfRights)
      if (differs && !hasWarned)
        broker.parts.host.log.warn(
          { missingListeners },
          "this node's users, ACL rules or listeners differ from those of a failed node: the stand-in keeps " +
            "that node's data until it returns",
        )
      hasWarned = differs
      if (differs === permissions.areOfOtherNode) return
      permissions.areOfOtherNode = differs
      broker.renewPermissions()
    }
    cluster.nodes.keepsSameMessages = (node) =>
      !permissions.areOfOtherNode &&
      exchange.lastDifferencesTo(node)?.some((one) => isOfRights(one) || isOfQueues(one)) === false
  }
}

function isOfRights({ section, settings }: SettingsDifference): boolean {
  return section === 'permissions' || settings.some(({ key }) => key === fileUsersKey)
}

/** A queue or stream that only the other node has does not count. */
function isOfQueues({ section, settings }: SettingsDifference): boolean {
  return section === 'queues' && settings.some(({ isOwn }) => isOwn)
}
