// Presence is published to `$events/connected/CLIENT` and `$events/disconnected/CLIENT`.

export const eventLevel = '$events'

/** Whether a topic or filter, without the prefix of a tenant, refers to events. */
export function isAboutEvents(text: string): boolean {
  return text === eventLevel || text.startsWith(`${eventLevel}/`)
}
