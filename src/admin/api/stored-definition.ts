import { z } from 'zod'
import { destinationNameRule, isDestinationName } from '../../destinations/address.ts'
import { closest } from '../../base/platform/text/spelling.ts'
import { plainAmount } from './units.ts'

// The definition of a stored output. Each node needs it, also before it has loaded the schemas of the admin routes.

const nameRule = `must be ${destinationNameRule}`
/** Of an output or a connector. */
export const plainName = z.string(nameRule).refine((text) => isDestinationName(text) && !text.includes('@'), nameRule)

/** No key here may name an address, a file, a header or an identity. The configuration's schema checks the values. */
const storedKeys = [
  'filter',
  'when',
  'each',
  'timezone',
  'batch',
  'tenant',
  'maxBytes',
  'overflow',
  'keep',
  'table',
  'columns',
  'onConflict',
  'body',
  'strictOrder',
  'key',
  'value',
  'compression',
  'measurement',
  'tags',
  'fields',
  'integers',
  'lines',
  'precision',
  'timestamp',
  'topic',
  'payload',
  'qos',
  'retain',
  'out',
  'in',
  'both',
  'localPrefix',
  'remotePrefix',
  'messagesPerSecond',
] as const
const settings = Object.fromEntries(storedKeys.map((key) => [key, z.unknown().optional()]))
const maxDefinitionBytes = 32 * 1024

export const storedDefinition = z
  .strictObject(
    {
      connector: plainName.optional(),
      to: z.literal('topic', 'must be topic: an external address requires a connector').optional(),
      ...(settings as Record<(typeof storedKeys)[number], z.ZodOptional<z.ZodUnknown>>),
    },
    {
      error: (issue) =>
        issue.code === 'unrecognized_keys' ? unknownKey(issue.keys[0]!.slice(0, 40)) : 'must be a map',
    },
  )
  .refine(({ connector, to }) => (connector === undefined) !== (to === undefined), 'specify connector, or to: topic')
  .refine((all) => isShallow(all, 4), { error: 'is nested too deeply', abort: true })
  .refine((all) => Buffer.byteLength(JSON.stringify(all)) <= maxDefinitionBytes, 'is larger than 32 KiB')
  .overwrite(withPlainSpellings)
  .describe('The keys of an entry in `outputs` or `bridges`, with `connector` in place of the address and secrets.')
export type StoredDefinition = z.output<typeof storedDefinition>

const plainSpellings = new Map([
  ['maxBytes', /^[0-9.]+ ?[KMGT]?(i?B)?$/i],
  ['keep', /^[0-9]{1,8}[smhd]$/],
])

/** A size or time stays as it is written only in a plain spelling, which the readers of all exported definitions understand. */
function withPlainSpellings<Definition extends object>(definition: Definition): Definition {
  const entries = Object.entries(definition).map(([key, value]: [string, unknown]) => {
    const isPlain = typeof value === 'string' && plainSpellings.get(key)?.test(value) === true
    return [key, isPlain ? value : plainAmount(key, value)]
  })
  return Object.fromEntries(entries) as Definition
}

function unknownKey(key: string): string {
  const meant = closest(key, ['connector', ...storedKeys])
  return `a stored output cannot have the key ${JSON.stringify(key)}${meant ? `, did you mean "${meant}"?` : ''}`
}

function isShallow(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return true
  return levels > 0 && Object.values(value).every((inner) => isShallow(inner, levels - 1))
}
