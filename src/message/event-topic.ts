// Presence is published to `$events/connected/CLIENT` and `$events/disconnected/CLIENT`.
// The list of devices publishes to `$events/silent/ID` and `$events/active/ID`.

export const eventLevel = '$events'

/** Whether a topic, without the prefix of a tenant, is that of an event about a device. */
export function isDeviceEvent(topic: string): boolean {
  return topic.startsWith(`${eventLevel}/silent/`) || topic.startsWith(`${eventLevel}/active/`)
}

/** Whether a topic or filter, without the prefix of a tenant, refers to events. */
export function isAboutEvents(text: string): boolean {
  return text === eventLevel || text.startsWith(`${eventLevel}/`)
}
