import { z } from 'zod'
import { storedSize } from '../../../admin/api/destination-settings.ts'
import { durationWithUnit, nodeName, plainFilter } from '../../../admin/api/fields.ts'
import { plainAmounts } from '../../../admin/api/units.ts'
import { destinationNameRule, isDestinationName } from '../../../destinations/address.ts'
import { isTenantName, isTenantTopic, tenantNameRule } from '../../../base/message/tenant-name.ts'
import { TenantTopicPrefix } from '../../../mqtt/tenant-topic-prefix.ts'
import type { BufferDefinition, OutputDefinition } from '../../../outputs/definition.ts'
import { elementsOf, type Splitter } from '../../../payloads/expressions/each.ts'
import { publisherVariables } from '../../../payloads/expressions/cel/variables.ts'
import { compileExpression, type Expression, expressionZone } from '../../../payloads/expressions/expression.ts'
import type { ParsedFile } from '../file.ts'
import { besideFile, type ReadFile, tryRead } from '../files.ts'
import type { KeyPath, Problem } from '../problem.ts'
import { mapErrors, oneOf } from '../schema-parts.ts'

// What the entries of `outputs` and `bridges` have in common.

const tenantRule = `must be a name of ${tenantNameRule}`

export const outputFilter = plainFilter.refine(
  (filter) => !isTenantTopic(filter),
  "must not refer to a tenant's topics",
)

export const bufferShape = {
  tenant: z
    .string(tenantRule)
    .refine(isTenantName, tenantRule)
    .optional()
    .describe('Tenant whose topics and streams are used. Default: those that belong to no tenant.'),
  maxBytes: storedSize.prefault('1G').describe('Maximum total size of buffered messages, such as `500M` or `2G`.'),
  overflow: oneOf(['reject', 'drop-oldest'])
    .default('reject')
    .describe(
      'When the buffer reaches `maxBytes`, `reject` rejects new messages and `drop-oldest` removes the oldest ones.',
    ),
  keep: durationWithUnit(0)
    .prefault('1h')
    .describe('How long confirmed messages remain available for a rewind, as long as there is space.'),
  node: nodeName.optional().describe('Cluster node to run on. Default: the cluster selects one.'),
}

export type BufferValues = z.output<z.ZodObject<typeof bufferShape>>

/** A map of entries by name. */
export function sectionSchema<Entry extends z.ZodType>(section: string, entry: Entry) {
  const name = z.string().refine((text) => isDestinationName(text) && !text.includes('@'))
  return z.record(name, entry, mapErrors(`a name of ${destinationNameRule}`, `a map of ${section} by name`))
}

export interface EntrySources {
  readonly file: ParsedFile
  readonly readFile: ReadFile
  readonly problems: Problem[]
  readonly isStored: boolean
}

/** One entry of `outputs` or `bridges`, while it is checked. */
export class Entry {
  readonly name: string
  readonly tenant: string | undefined
  /** It is made from a connector and a stored output. */
  readonly isStored: boolean
  /** From the key `each`. */
  readonly each: Splitter | undefined
  readonly #path: readonly string[]
  readonly #values: BufferValues & { readonly [Key in 'stream' | 'timezone' | 'each']?: string | undefined }
  readonly #sources: EntrySources
  readonly #texts: string[] = []

  constructor(section: 'outputs' | 'bridges', name: string, values: BufferValues, sources: EntrySources) {
    this.name = name
    this.tenant = values.tenant
    this.isStored = sources.isStored
    this.#path = [section, name]
    this.#values = values
    this.#sources = sources
    const { each } = this.#values
    const list = each === undefined ? undefined : this.expression('each', each)
    if (list && !/^(dyn|list|map|optional)/.test(list.type))
      this.wrong('each', `must be an expression for a list or map, not of type ${list.type}`)
    this.each = list && elementsOf(list)
  }

  /** The entry as written, without the spelling of units, and the files that were read for it so far. */
  get fingerprint(): string {
    const written = this.#path.reduce((map, key) => (map as Record<string, unknown>)[key], this.#sources.file.written)
    return JSON.stringify([plainAmounts(written as object), this.#texts])
  }

  /** Reports a mistake at a key of the entry, such as `to` or `['columns', 'time']`. The message must not quote a secret. */
  wrong(key: string | KeyPath, message: string): void {
    const { file, problems } = this.#sources
    problems.push({ ...file.where([...this.#path, ...[key].flat()]), message })
  }

  /** Reads the file that `key` names, relative to the configuration. Undefined: the failure is reported. */
  file(key: string | KeyPath, name: string, isSecret: boolean): string | undefined {
    const { file, readFile } = this.#sources
    const text = tryRead(readFile, besideFile(file.source, name), isSecret, (message) => this.wrong(key, message))
    this.#texts.push(text ?? '')
    return text
  }

  /** As `file`, for a secret on one line. */
  secret(key: string | KeyPath, name: string): string | undefined {
    const lines = this.file(key, name, true)
      ?.split(/[\r\n]/)
      .filter((line) => line.trim() !== '')
    if (lines === undefined || lines.length === 1) return lines?.[0]
    return void this.wrong(
      key,
      `${besideFile(this.#sources.file.source, name)} must contain only the secret, on one line`,
    )
  }

  /** Compiles an expression that the schema has checked. */
  expression(key: string | KeyPath, source: string): Expression {
    const { timezone } = this.#values
    const expression = compileExpression(source, timezone === undefined ? undefined : expressionZone(timezone), true)
    if (expression.usesPublisher && this.#values.stream !== undefined)
      this.wrong(
        key,
        `a stream does not store ${publisherVariables.join(' and ')} for outputs: use filter instead of stream`,
      )
    if (expression.usesElement && (key === 'when' || key === 'each'))
      this.wrong(
        key,
        'applies to the whole message, so item and key are not available; select elements with each: LIST.filter(x, …)',
      )
    else if (expression.usesElement && this.#values.each === undefined)
      this.wrong(key, 'item and key are only available with each')
    return expression
  }

  /** @param key of the filters, which have no prefix of a tenant */
  buffer(
    key: string,
    filters: readonly string[],
    stream?: string,
  ): BufferDefinition & Pick<OutputDefinition, 'settings'> {
    const { name, tenant } = this
    const { maxBytes, overflow, keep: keepSeconds, node } = this.#values
    try {
      if (tenant !== undefined) filters = filters.map((filter) => new TenantTopicPrefix(tenant).filter(filter))
    } catch (error) {
      this.wrong(key, (error as Error).message)
    }
    const settings = comparable(this.#values)
    return { name, tenant, filters: [...new Set(filters)], stream, maxBytes, overflow, keepSeconds, node, settings }
  }
}

/** See `OutputDefinition.settings`. The values of a kind are in `own`, with their defaults. */
function comparable(values: object): object {
  const { own, tls, ...common } = values as { readonly own?: object; readonly tls?: object }
  const entries = Object.entries({ verifyHost: true, ...common, ...own, ...tls })
  // In `own`, `key` is an expression and no file.
  const isLocal = (key: string): boolean =>
    key === 'key' ? own === undefined : /^(kind|to|url|password|ca|cert)$|File$/.test(key)
  return Object.fromEntries(entries.filter(([key]) => !isLocal(key)))
}
