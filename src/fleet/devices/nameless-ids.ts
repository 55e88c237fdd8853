import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { isAssignedId } from '../../sessions/client-key.ts'

// The only thing that the list reads from the spelling of a client id: that nobody has chosen it. docs/guides/device-registry.md has this list.

const libraryIds = [
  /^mqttjs_[0-9a-f]{8}$/,
  /^nodered_?[0-9a-f]{16}$/,
  /^mosq-[0-9A-Za-z]{18}$/,
  /^paho[0-9]{9,19}$/,
  /^mqttx_[0-9a-f]{8}$/,
  /^mqtt-explorer-[0-9a-f]{8}$/,
]

export function isLibraryId(clientId: string): boolean {
  return libraryIds.some((form) => form.test(clientId))
}

/** With a persistent session, the id of a library was copied into a configuration, and so is chosen. */
export function isNameless({ clientId, session }: MqttClient): boolean {
  return isAssignedId(clientId) || (!session!.persistent && isLibraryId(clientId))
}
