import { SettingEffect, type SettingsDifference, type SettingsExchange } from '../../cluster/settings-exchange.ts'
import type { KafkaBrokers } from '../../protocols/kafka/brokers.ts'
import { hostPortText } from '../../base/util/host-port.ts'
import { type AlarmCause, shortened } from './alarm.ts'

export type ComparedNodes = Pick<SettingsExchange, 'self' | 'differences'>
export type KafkaNodes = Pick<KafkaBrokers, 'self' | 'sharedEndpoints'>

const maxKeys = 5
const remedy = 'give all nodes the same configuration and files, and reload them; godwit config show lists the settings'

/** Alarms for nodes whose settings differ from those of this one. */
export function settingsAlarms(nodes: ComparedNodes | undefined): AlarmCause[] {
  return nodes?.differences.map((difference) => causeOf(nodes.self, difference)) ?? []
}

/** Alarms for nodes that give Kafka clients the same address as this one. */
export function kafkaAddressAlarms(brokers: KafkaNodes | undefined): AlarmCause[] {
  if (brokers === undefined) return []
  return Array.from(brokers.sharedEndpoints(), (shared) => ({
    alarm: 'settings-differ',
    reason: 'kafka-address',
    names: { node: shared.node },
    text: `nodes ${brokers.self} and ${shared.node} both advertise ${hostPortText(shared)} to Kafka clients, which therefore cannot reach all partitions`,
    remedy:
      'set listeners[].advertise on each node to an address that leads only to that node, and restart the nodes that you have changed',
  }))
}

function causeOf(self: string, { node, section, settings }: SettingsDifference): AlarmCause {
  // These sections grant no access, although their rows have the effect `accessIfBoth`.
  const isOpen =
    !['devices', 'replica'].includes(section) && settings.some(({ effect }) => effect !== SettingEffect.other)
  const openings = settings.filter(({ effect }) => effect === SettingEffect.opens)
  const keys = settings.map(({ key }) => shortened(key))
  const listed = keys.slice(0, maxKeys).join(', ') + (keys.length > maxKeys ? ` and ${keys.length - maxKeys} more` : '')
  const details =
    openings.length > 0
      ? openings.map(({ key, isOwn }) => `only ${isOwn ? self : node} ${shortened(key)}`).join(', and ')
      : `${listed}${isOpen ? '; one of them allows what the other denies' : ''}`
  return {
    alarm: isOpen ? 'node-open' : 'settings-differ',
    reason: section,
    names: { node },
    remedy,
    text: `nodes ${self} and ${node} have different settings for ${section}: ${details}`,
  }
}
