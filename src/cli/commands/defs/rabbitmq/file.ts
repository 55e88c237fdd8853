// The definitions that RabbitMQ 3 and 4 export, for all virtual hosts or for one. Unknown fields are ignored, as RabbitMQ does.
import { z } from 'zod'
import { ConfigError } from '../../../../node/config/problem.ts'
import { parseHash } from '../../../../clients/access/login/password-hash.ts'
import { usageError } from '../../../support/io.ts'
import { escapeControls } from '../../../support/text.ts'

/** Reports something that does not fit, and what the operator can do. */
export type Warn = (subject: string, text: string) => void

const text = z.string('must be a string')
const name = text.refine((given) => Buffer.byteLength(given) <= 255, 'is longer than 255 bytes')
const hostName = name.min(1, 'is empty')
const flag = z.boolean('must be true or false')

function isPairs(value: unknown): value is [string, unknown][] {
  return Array.isArray(value) && value.every((pair) => Array.isArray(pair) && pair.length === 2)
}

/** Erlang writes some maps as lists of pairs, and an empty one as `[]`. */
const table = z
  .preprocess(
    (given) => (isPairs(given) ? Object.fromEntries(given) : given),
    z.record(text, z.unknown(), 'must be a map'),
  )
  .default({})

function listOf<Item extends z.ZodType>(item: Item) {
  return z.array(item, 'must be a list').default([])
}

const digests = new Map([
  [20, 'md5'],
  [68, 'sha512'],
])

const user = z
  .object({
    name: text,
    password: text.optional(),
    password_hash: text.nullish(),
    hashing_algorithm: text.nullish(),
    tags: z.union([text, z.array(text)], 'must be a list').default([]),
    limits: table,
  })
  .transform(({ password_hash: given, hashing_algorithm: algorithm, ...rest }, context) => {
    const digest = algorithm
      ? /^rabbit_password_hashing_(sha256|sha512|md5)$/.exec(algorithm)?.[1]
      : (digests.get(Buffer.byteLength(given ?? '', 'base64')) ?? 'sha256')
    const hash = given && digest ? `$rabbitmq$${digest}$${given}` : undefined
    const parsed = hash && parseHash(hash)
    if (typeof parsed === 'string') context.addIssue({ code: 'custom', path: ['password_hash'], message: parsed })
    return { ...rest, hash, hasPassword: Boolean(given) || Boolean(rest.password) }
  })

const policyFields = {
  pattern: text,
  'apply-to': text.default('all'),
  priority: z.number('must be a number').default(0),
  definition: table,
}

/** @param only the virtual host of entries that name none */
function schemaFor(only: string | undefined) {
  const vhost =
    only === undefined
      ? hostName
      : z
          .unknown()
          .optional()
          .transform(() => only)
  const declaration = { vhost, name, durable: flag.default(true), auto_delete: flag.default(false), arguments: table }
  const permission = { vhost, user: text, write: text, read: text }
  const parameter = z.object({ vhost, name: text, component: text, value: z.unknown().optional() })
  return z.object({
    rabbit_version: text.catch(''),
    vhosts: listOf(z.object({ name: hostName, metadata: table, default_queue_type: text.optional() })),
    metadata: table,
    users: listOf(user),
    permissions: listOf(z.object({ ...permission, configure: text })),
    topic_permissions: listOf(z.object({ ...permission, exchange: text })),
    policies: listOf(z.object({ vhost, name: text, ...policyFields })),
    parameters: listOf(
      parameter.transform(({ value, ...rest }, context) => {
        if (rest.component !== 'operator_policy') return { ...rest, policy: undefined }
        const { data } = z.object(policyFields).safeParse(table.safeParse(value).data)
        if (!data) context.addIssue({ code: 'custom', path: ['value'], message: 'must be a policy' })
        return { ...rest, policy: data && { ...rest, ...data } }
      }),
    ),
    global_parameters: listOf(z.object({ name: text })),
    queues: listOf(z.object({ ...declaration, type: text.optional() })),
    exchanges: listOf(z.object({ ...declaration, type: text, internal: flag.default(false) })),
    bindings: listOf(
      z.object({
        vhost,
        source: name,
        destination: name,
        destination_type: z.enum(['queue', 'exchange'], 'must be queue or exchange'),
        routing_key: name.default(''),
        arguments: table,
      }),
    ),
  })
}

/** Its `vhosts` has each virtual host that another entry names. */
export type RabbitmqFile = z.output<ReturnType<typeof schemaFor>>

/** Files that people write for RabbitMQ's `load_definitions` have no version. */
export function isOfRabbitmq(json: Record<string, unknown>): boolean {
  const { schemaVersion, rabbit_version: version, vhosts, users, queues, exchanges } = json
  return (
    schemaVersion === undefined && (version !== undefined || [vhosts, users, queues, exchanges].some(Array.isArray))
  )
}

/** @param virtualHost for the export of one virtual host @throws CliError, ConfigError */
export function parseRabbitmq(
  source: string,
  json: Record<string, unknown>,
  virtualHost: string | undefined,
): RabbitmqFile {
  const only = onlyVirtualHost(source, json, virtualHost)
  const { data: file, error } = schemaFor(only).superRefine(checkRepetitions, whenTyped).safeParse(json)
  if (error)
    throw new ConfigError(
      error.issues.map(({ path, message }) => ({ source, key: path.join('.'), message: escapeControls(message) })),
    )
  const unlisted = new Set(
    [...file.permissions, ...file.queues, ...file.exchanges, ...file.bindings].map(({ vhost }) => vhost),
  )
  for (const listed of file.vhosts) unlisted.delete(listed.name)
  return {
    ...file,
    vhosts: [...file.vhosts, ...Array.from(unlisted, (one) => ({ name: one, metadata: file.metadata }))],
  }
}

const whenTyped = { when: ({ issues }: z.core.ParsePayload) => issues.length === 0 }

/** With two entries for one thing, the one that allows more could win. */
function checkRepetitions(file: RabbitmqFile, context: z.RefinementCtx): void {
  for (const section of ['vhosts', 'users', 'permissions', 'queues', 'exchanges'] as const) {
    const seen = new Set<string>()
    for (const [at, entry] of file[section].entries()) {
      const key = JSON.stringify(entry, ['vhost', 'name', 'user'])
      if (seen.has(key)) context.addIssue({ code: 'custom', path: [section, at], message: 'repeats an earlier entry' })
      seen.add(key)
    }
  }
}

function onlyVirtualHost(source: string, json: Record<string, unknown>, given: string | undefined): string | undefined {
  const { vhosts, users, permissions, queues, exchanges, bindings, original_vhost_name: original } = json
  const namesHosts = [queues, exchanges, bindings].flat().some((entry) => 'vhost' in Object(entry))
  if (original === undefined && (namesHosts || (vhosts ?? users ?? permissions) !== undefined)) {
    if (given === undefined) return undefined
    throw usageError(`--virtual-host is for the export of one virtual host, but ${source} covers a whole broker`)
  }
  const { data } = hostName.safeParse(given ?? original)
  if (data !== undefined) return data
  throw usageError(`${source} is the export of one virtual host, and does not name it: add --virtual-host NAME`)
}

/** Names an entry in a warning. */
export function subjectOf(kind: string, entry: { readonly name: string; readonly vhost: string }): string {
  return `${kind} "${entry.name}" in "${entry.vhost}"`
}
