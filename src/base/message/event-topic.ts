import { hiddenPrefixLength } from './tenant-name.ts'

// Presence is published to `$events/connected/CLIENT` and `$events/disconnected/CLIENT`.
// The list of devices publishes to `$events/silent/ID` and `$events/active/ID`, and commands to `$events/command/ID`.
// Desired state publishes to `$events/desired/ID`.
// Alarms are published to `$events/alarm/KIND`, outside all tenants.

export const eventLevel = '$events'
export const presenceEvents: readonly string[] = ['connected', 'disconnected']
export const deviceEvents: readonly string[] = ['silent', 'active', 'command', 'desired']
const deviceEventPrefixes = deviceEvents.map((event) => `${eventLevel}/${event}/`)

export const alarmEventPrefix = `${eventLevel}/alarm/`

/** Whether a topic, without the prefix of a tenant, is that of an event about a device. */
export function isDeviceEvent(topic: string): boolean {
  return deviceEventPrefixes.some((prefix) => topic.startsWith(prefix))
}

/** Whether a topic or filter, without the prefix of a tenant, refers to events. */
export function isAboutEvents(text: string): boolean {
  return text === eventLevel || text.startsWith(`${eventLevel}/`)
}

const clientEventPrefixes = [...presenceEvents, ...deviceEvents].map((event) => `${eventLevel}/${event}/`)

/** The client ID in the topic of an event about a client or device; undefined for other topics. */
export function clientOfEvent(topic: string): string | undefined {
  if (topic[0] !== '$') return undefined
  const start = hiddenPrefixLength(topic)
  const prefix = clientEventPrefixes.find((one) => topic.startsWith(one, start))
  return prefix && topic.slice(start + prefix.length).replace(/%(25|2F|2B|23)/g, decodeURIComponent)
}
