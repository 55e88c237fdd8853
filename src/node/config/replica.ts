import { z } from 'zod'
import { duration } from '../../admin/api/fields.ts'
import { parsePostgresUrl, PostgresUrlError, postgresUrlText } from '../../base/platform/postgres/url.ts'
import type { ReplicaSettings } from '../../store/replica/replicator.ts'
import type { ParsedFile } from './file.ts'
import { besideFile, type ReadFile, tryRead } from './files.ts'
import type { Problem } from './problem.ts'
import { fileName, flag, object, oneOf } from './schema-parts.ts'

export interface ReplicaConfig extends ReplicaSettings {
  /** `postgres://user@host:port,host:port/database?sslmode=…`, without the password, so it can be shown. */
  readonly url: string
  readonly password: string | undefined
  /** Reads `passwordFile` again. */
  readonly readPassword?: () => string
  /** Has the tables. Brokers and clusters that share a database use different ones. */
  readonly schema: string
  /** The name of the copy: that of the node, or `broker` without a cluster. */
  readonly node: string
  readonly warmCopies: boolean
}

const defaults = { schema: 'godwit', whenUnreachable: 'reject', timeoutSeconds: 5, warmCopies: true } as const
const schemaText = 'must be a name of up to 63 lowercase letters, digits and _ that starts with neither a digit nor pg_'

const replicaShape = {
  url: z
    .string(postgresUrlText)
    .optional()
    .describe(
      'Database URL in libpq format, such as `postgres://godwit@db.example.com/mqtt`. If it lists several ' +
        'hosts, separated by commas, the primary is used. Required, here or in the environment variable.',
    ),
  passwordFile: fileName
    .optional()
    .describe(
      'File that contains the database password, read for each new connection. Overrides a password in the URL.',
    ),
  schema: z
    .string(schemaText)
    .regex(/^(?!pg_)[a-z_][a-z\d_]{0,62}$/, schemaText)
    .default(defaults.schema)
    .describe('Schema for the tables. Each broker or cluster needs its own.'),
  whenUnreachable: oneOf(['reject', 'continue'])
    .default(defaults.whenUnreachable)
    .describe(
      'While the database is unreachable, `reject` rejects anything that must be stored, and `continue` ' +
        'acknowledges it from the local disk.',
    ),
  timeoutSeconds: duration(1, 3600)
    .default(defaults.timeoutSeconds)
    .describe('How long acknowledgements wait for the database before it is considered unreachable.'),
  warmCopies: flag
    .default(defaults.warmCopies)
    .describe(
      'In a cluster, keeps local copies of the files of nodes that this node would take over, as far as ' +
        'spare disk space allows.',
    ),
}

// Not a union, whose errors would not name the wrong key.
export const replicaSchema = z.preprocess(
  (value) => (typeof value === 'string' ? { url: value } : value),
  object(replicaShape, 'a URL, or a map with a url'),
)

interface RequestedReplica {
  /** The URL that an option or variable gives. */
  readonly override: { readonly url: string | undefined; readonly source: string }
  readonly file: ParsedFile | undefined
  readonly node: string | undefined
  readonly onDisk: boolean
  readonly readFile: ReadFile
}

/** Checks the URL, and reads the password. Adds mistakes to `problems`. */
export function replicaOf(requested: RequestedReplica, problems: Problem[]): ReplicaConfig | undefined {
  const { override, file, node = 'broker', onDisk, readFile } = requested
  const values = file?.values.replica
  if (override.url === undefined && !values) return undefined
  const place = override.url === undefined ? file!.where(['replica', 'url']) : { source: override.source }
  const text = override.url ?? values?.url
  const split = text === undefined ? `is missing: ${postgresUrlText}` : splitPassword(text)
  if (typeof split === 'string') return void problems.push({ ...place, message: split })
  if (!onDisk)
    problems.push({
      ...place,
      message: 'a replica requires on-disk storage: use a data directory, and a durability other than memory',
    })
  const { schema, whenUnreachable, timeoutSeconds, warmCopies } = values ?? defaults
  const replica = { ...split, schema, whenUnreachable, timeoutSeconds, warmCopies, node }
  if (!values?.passwordFile) return replica
  const path = besideFile(file!.source, values.passwordFile)
  const readPassword = (): string => passwordIn(path, readFile)
  try {
    return { ...replica, password: readPassword(), readPassword }
  } catch (error) {
    problems.push({ ...file!.where(['replica', 'passwordFile']), message: (error as Error).message })
    return replica
  }
}

/** @throws with a message that names the file */
export function passwordIn(path: string, readFile: ReadFile): string {
  const text = tryRead(readFile, path, true, (message) => {
    throw new Error(message)
  })!
  const lines = text.split(/[\r\n]/).filter((line) => line.trim() !== '')
  if (lines.length !== 1) throw new Error(`${path} must contain only the password, on one line`)
  return lines[0]!
}

/** Takes the password out of the URL of a database. A string says what is wrong, without quoting the URL. */
export function splitPassword(text: string): { readonly url: string; readonly password: string | undefined } | string {
  try {
    const { shown, password } = parsePostgresUrl(text)
    return { url: shown, password }
  } catch (error) {
    if (error instanceof PostgresUrlError) return error.message
    throw error
  }
}
