import { z } from 'zod'
import type { ConnectorSummary, StoredDefinition } from '../../admin/api/stored-outputs.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'
import { bridgeShape, bridgesSchema } from './bridges.ts'
import type { ParsedFile } from './file.ts'
import type { ReadFile } from './files.ts'
import { keysOfKinds, missedStream, outputsOf, outputsSchema } from './outputs.ts'
import { sectionSchema } from './outputs/entry.ts'
import type { Problem } from './problem.ts'
import { object } from './schema-parts.ts'

// A connector is the half of an output that stays in the file: where it sends, and with which secrets. A stored output is the other
// half. Together they are checked as an entry of `outputs` or `bridges`.

export interface Connector extends ConnectorSummary {
  /** As in `OutputDefinition`. */
  readonly comparedTo?: string | undefined
  /** As written. */
  readonly entry: object
  /** The name of the configuration file. */
  readonly source: string
  /** The texts of its files by path, so that a stored output reads none. */
  readonly files: ReadonlyMap<string, string>
  /** As in `OutputDefinition`. It contains secrets. */
  readonly fingerprint: string
}

export type Connectors = ReadonlyMap<string, Connector>

const connectorKeys = [
  'username',
  'passwordFile',
  'tokenFile',
  'headers',
  'headersFile',
  'secretFile',
  'urlFile',
  'ca',
  'sasl',
  'idempotent',
  'org',
  'retentionPolicy',
  'timeoutMs',
  'successCodes',
  'concurrency',
]
const brokerKeys = [
  'clientId',
  'tls',
  'protocol',
  'bridgeFlag',
  'cleanStart',
  'sessionExpirySeconds',
  'keepAliveSeconds',
  'timeoutSeconds',
  'maxInflight',
  'maxPacketBytes',
] as const
const toRule = 'must be the URL of a database, a webhook, Kafka or an MQTT broker'

export const connectorsSchema = sectionSchema(
  'connectors',
  object(
    {
      to: z.string(toRule).includes('://', toRule).describe("Same as an output's `to` or a bridge's `url`."),
      ...Object.fromEntries(connectorKeys.map((key) => [key, keysOfKinds[key]!.describe('Same as for an output.')])),
      ...Object.fromEntries(brokerKeys.map((key) => [key, bridgeShape[key].describe('Same as for a bridge.')])),
    },
    'a map with to',
  ),
)

/** Reads the files that they name, and adds mistakes to `problems`. */
export function connectorsOf(file: ParsedFile | undefined, readFile: ReadFile, problems: Problem[]): Connector[] {
  if (file?.values.connectors === undefined) return []
  const { source } = file
  const { connectors } = file.written as { connectors: Record<string, { to: string }> }
  return Object.entries(connectors).flatMap(([name, { to, ...rest }]) => {
    const isBroker = /^(mqtts?|wss?|tcp|tls|ssl):/i.test(to)
    const entry = { ...rest, [isBroker ? 'url' : 'to']: to }
    const files = new Map<string, string>()
    const output = definitionOf(
      'check',
      { ...entry, [isBroker ? 'out' : 'filter']: '#' },
      {
        source,
        problems,
        where: (path) => file.where(['connectors', name, ...(path[0] === 'url' ? ['to'] : path)]),
        readFile: (path, isSecret) => files.set(path, readFile(path, isSecret)).get(path)!,
      },
    )
    if (!output) return []
    const { kind, to: shown, comparedTo, fingerprint } = output
    return { name, kind, to: shown, comparedTo, fingerprint, entry, source, files }
  })
}

/** @returns the first mistake, which begins with its key, if there is one */
export function storedOutputOf(
  name: string,
  definition: StoredDefinition,
  connectors: Connectors | undefined,
): OutputDefinition | string {
  const { connector: named, ...own } = definition
  const connector = named === undefined ? undefined : connectors?.get(named)
  if (named !== undefined && connector === undefined) {
    const known = [...(connectors?.keys() ?? [])].join(', ')
    return `definition.connector: ${named} is not defined in the connectors section${known && `, which defines ${known}`}`
  }
  if (connector?.kind === 'bridge' && own.filter !== undefined)
    return 'definition.filter: for a broker, set out, in or both instead'
  if (connector?.kind !== 'bridge' && own.filter === undefined) return 'definition.filter: is missing'
  const { table = name } = own
  if (connector?.kind === 'postgres' && typeof table === 'string' && /(^|\.)"?(godwit|pg)_/i.test(table))
    return 'definition.table: names that begin with godwit_ or pg_ are reserved'
  const problems: Problem[] = []
  const output = definitionOf(
    name,
    { ...own, ...connector?.entry },
    {
      source: connector?.source ?? '',
      problems,
      where: (path) => ({ source: ['definition', ...path].join('.') }),
      readFile(path) {
        const text = connector?.files.get(path)
        if (text === undefined) throw new Error('it is new; reload the configuration')
        return text
      },
    },
  )
  if (problems[0]) return `${problems[0].source}: ${problems[0].message}`
  const missed = missedStream(output!.filters)
  return missed === undefined ? output! : `definition${own.filter === undefined ? '' : '.filter'}: ${missed}`
}

/** `where` gets paths within the entry. */
type EntryPlace = Pick<ParsedFile, 'source' | 'where'> & { readonly readFile: ReadFile; readonly problems: Problem[] }

function definitionOf(name: string, entry: object, place: EntryPlace): OutputDefinition | undefined {
  const { source, readFile, problems } = place
  const [section, schema] = 'url' in entry ? ['bridges', bridgesSchema] : ['outputs', outputsSchema]
  const written = { [name]: entry }
  const { data, error } = schema.safeParse(written)
  for (const issue of error?.issues ?? []) {
    const unknown = issue.code === 'unrecognized_keys' ? issue.keys.slice(0, 1) : []
    const message = unknown.length > 0 ? 'is not a setting for this kind of target' : issue.message
    problems.push({ ...place.where([...issue.path.slice(1), ...unknown]), message })
  }
  if (data === undefined) return undefined
  // Zod leaves out the key `__proto__`.
  if (!Object.hasOwn(data, name)) return void problems.push({ source: 'name', message: 'is reserved' })
  const where: ParsedFile['where'] = (path) => place.where(path.slice(2))
  return outputsOf(
    { source, values: { [section]: data }, written: { [section]: written }, where },
    readFile,
    problems,
    true,
  )[0]
}
