import { z } from 'zod'
import { definitionSchemas, type DestinationKind } from '../api/destination-settings.ts'
import { isDestinationName, destinationNameRule } from '../destinations/address.ts'

/** The section `queues` or `streams`, as pairs of address and definition. */
export function destinationsSchema(kind: DestinationKind) {
  const error: z.core.$ZodErrorMap = ({ code }) => {
    if (code === 'invalid_key') return `must be a name of ${destinationNameRule}`
    return code === 'invalid_type' ? `must be a map of ${kind}s by name` : undefined
  }
  return z
    .record(z.string().refine(isDestinationName), definitionSchemas[kind], { error })
    .transform((map) => Object.entries(map).map(([name, definition]) => [`$${kind}/${name}`, definition] as const))
}
