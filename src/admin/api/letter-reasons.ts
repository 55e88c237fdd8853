// The dashboard uses this file too, so it imports no schemas.
import { keptLosses } from '../../sessions/losses.ts'

/** Why a message can become a dead letter. */
export const letterReasons = [
  'too-many-attempts',
  'output-rejected',
  ...keptLosses,
  'withdrawn',
  'publish-denied',
] as const
