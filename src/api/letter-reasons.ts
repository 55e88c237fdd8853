// The dashboard uses this file too, so it imports nothing.

/** Why a message can become a dead letter. */
export const letterReasons = [
  'too-many-attempts',
  'output-rejected',
  'queue-full',
  'expired',
  'too-large',
  'refused-by-client',
  'session-ended',
  'not-allowed',
] as const
