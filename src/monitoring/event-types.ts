// The CLI uses this file too, so it imports nothing.

export const eventTypes = [
  'connected',
  'refused',
  'disconnected',
  'taken-over',
  'dropped',
  'dead-letter',
  'limit',
  'warning',
] as const
export type EventType = (typeof eventTypes)[number]
