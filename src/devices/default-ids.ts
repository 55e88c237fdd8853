// Client ids that nobody has chosen, and that are new at each start of their program.

/** The broker gives such an id to a client that sends none. */
export function isGeneratedId(clientId: string): boolean {
  return /^auto-[0-9a-f]{24}$/.test(clientId)
}

/** The default ids of the commands, the bridges and the dashboard. */
export function isToolId(clientId: string): boolean {
  return /^(godwit-|dashboard-[0-9a-z]{6}$)/.test(clientId)
}

/** The default ids with which an operator watches topics. */
export function isWatcherId(clientId: string): boolean {
  return /^(godwit-sub-|dashboard-[0-9a-z]{6}$)/.test(clientId)
}

/** The default ids of mqtt.js, which Zigbee2MQTT uses, and of Node-RED. */
export function isLibraryId(clientId: string): boolean {
  return /^(mqttjs_[0-9a-f]{8}|nodered_?[0-9a-f]{16})$/.test(clientId)
}
