import { isDeepStrictEqual } from 'node:util'
import { definitionSections } from '../../../admin/api/configuration.ts'
import { plainValues } from '../../../node/config/keys.ts'

/** What the store of a running broker has. */
export const storedSections = [
  'storedUsers',
  'storedRules',
  'bans',
  'storedOutputs',
  'exchanges',
  'declaredQueues',
  'bindings',
] as const
export const sections = ['users', ...definitionSections, ...storedSections] as const

/** The sections as they are written. Each is a map of named entries, or a list. */
export type DefinitionsFile = Readonly<Partial<Record<(typeof sections)[number], unknown>>>

export interface DefinitionChange {
  readonly action: 'add' | 'change' | 'remove'
  readonly section: keyof DefinitionsFile
  /** Undefined: the whole section. */
  readonly name: string | undefined
  readonly before: unknown
  readonly after: unknown
  /** One line of the plan for each part of the change, in place of `detailOf`. */
  readonly details?: readonly string[]
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** The changes that turn `from` into `to`. */
export function changesBetween(from: DefinitionsFile, to: DefinitionsFile): DefinitionChange[] {
  return sections.flatMap((section) =>
    differences(from[section], to[section])
      .filter((difference) => !isOnlySpelling(section, difference))
      // Such a queue would end with its messages, so only godwit queues rm deletes it.
      .filter(({ after }) => section !== 'declaredQueues' || after !== undefined)
      .map((difference): DefinitionChange => {
        const { before, after } = difference
        return {
          action: before === undefined ? 'add' : after === undefined ? 'remove' : 'change',
          section,
          ...difference,
        }
      }),
  )
}

/** What differs, without values, which may be password hashes. */
export function detailOf({ action, before, after }: DefinitionChange): string {
  if (Array.isArray(before) && Array.isArray(after)) {
    const longer: unknown[] = before.length > after.length ? before : after
    const first = longer.findIndex((_, at) => !isDeepStrictEqual(before[at], after[at]))
    return `from entry ${first + 1} on; ${before.length} before, ${after.length} after`
  }
  return action === 'change'
    ? differences(before, after)
        .map(({ name }) => name)
        .join(', ')
    : ''
}

type Difference = Pick<DefinitionChange, 'name' | 'before' | 'after'>

function isOnlySpelling(section: keyof DefinitionsFile, { name, before, after }: Difference): boolean {
  if (name === undefined) return false
  const path = [section === 'storedOutputs' ? 'outputs' : section, name]
  return isDeepStrictEqual(plainValues(before, path), plainValues(after, path))
}

function differences(before: unknown, after: unknown): Difference[] {
  if (isDeepStrictEqual(before, after)) return []
  const [from, to] = [before ?? {}, after ?? {}]
  if (!isRecord(from) || !isRecord(to)) return [{ name: undefined, before, after }]
  const [old, next] = [new Map(Object.entries(from)), new Map(Object.entries(to))]
  return [...new Set([...old.keys(), ...next.keys()])]
    .map((name) => ({ name, before: old.get(name), after: next.get(name) }))
    .filter((entry) => !isDeepStrictEqual(entry.before, entry.after))
}
