// The CLI uses this file too, so it imports nothing.

export const eventTypes = [
  'connected',
  'refused',
  'disconnected',
  'taken-over',
  'dropped',
  'dead-letter',
  'limit',
  'session-removed',
  'warning',
] as const
export type EventType = (typeof eventTypes)[number]
