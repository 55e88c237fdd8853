import { z } from 'zod'
import { definitionSchemas, type DestinationKind } from '../../admin/api/destination-settings.ts'
import { isDestinationName, destinationNameRule, withTenantFilter } from '../../destinations/address.ts'
import { mapErrors } from './schema-parts.ts'

/** The section `queues` or `streams`, as pairs of address and definition. */
export function destinationsSchema(kind: DestinationKind) {
  const errors = mapErrors(`a name of ${destinationNameRule}, or NAME@TENANT`, `a map of ${kind}s by name`)
  return z.record(z.string().refine(isDestinationName), definitionSchemas[kind], errors).transform((map, context) =>
    Object.entries(map).map(([name, definition]) => {
      const address = `$${kind}/${name}`
      try {
        return [address, withTenantFilter(address, definition)] as const
      } catch (error) {
        context.addIssue({ code: 'custom', path: [name, 'filter'], message: (error as Error).message })
        return z.NEVER
      }
    }),
  )
}
