import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { unpackGrant } from '../../routing/delivery.ts'
import type { DeviceContext } from './context.ts'

/**
 * Whether a client is the bridge of another broker. MQTT 3 has a flag for that, and another godwit names itself as a producer. MQTT 5
 * has replaced the flag by the two options No Local and Retain As Published (MQTT 5.0, 3.8.3.1), which Mosquitto's bridge sets.
 */
export function isBridge(
  client: MqttClient,
  { settings, identities }: Pick<DeviceContext, 'settings' | 'identities'>,
): boolean {
  if (client.bridge || client.producer !== undefined || isMosquittoBridge(client)) return true
  if (identities.get(client)?.identity.groups?.some((group) => settings.groups.get(group)?.isBridge)) return true
  for (const [, packed] of client.version === 5 ? client.session!.subscriptions : []) {
    const { noLocal, retainAsPublished } = unpackGrant(packed)
    if (noLocal && retainAsPublished) return true
  }
  return false
}

const stateTopic = /^\$SYS\/broker\/connection\/.+\/state$/

/** By default, the will of Mosquitto's bridge reports its state on this topic. With MQTT 5 and only `out`, nothing else shows a bridge. */
function isMosquittoBridge({ session, producer }: MqttClient): boolean {
  return session!.will !== undefined && producer === undefined && stateTopic.test(session!.will.topic)
}
