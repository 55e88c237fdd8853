import { z } from 'zod'
import { definitionSchemas, type SourceKind } from '../api/source-settings.ts'
import { isSourceName, sourceNameRule } from '../destinations/address.ts'

/** The section `queues` or `streams`, as pairs of address and definition. */
export function sourcesSchema(kind: SourceKind) {
  const error: z.core.$ZodErrorMap = ({ code }) => {
    if (code === 'invalid_key') return `must be a name of ${sourceNameRule}`
    return code === 'invalid_type' ? `must be a map of ${kind}s by name` : undefined
  }
  return z
    .record(z.string().refine(isSourceName), definitionSchemas[kind], { error })
    .transform((map) => Object.entries(map).map(([name, definition]) => [`$${kind}/${name}`, definition] as const))
}
