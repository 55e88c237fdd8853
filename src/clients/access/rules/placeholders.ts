import type { Network } from '../../connections/address.ts'

// The topics of rules: filters in which a level may be %c (the client id) or %u (the user name).

/** The levels of a topic or filter. */
export type TopicLevels = readonly string[]

export function levelsOf(text: string): TopicLevels {
  return text.split('/')
}

/** The client that rules are applied to. */
export interface Subject {
  /** Undefined or empty: anonymous. */
  readonly user: string | undefined
  readonly groups: readonly string[]
  readonly clientId: string
  /** Undefined: it is unknown, or no rule depends on it. `any`: whichever address gives the client the most rights. */
  readonly address?: Network | 'any' | undefined
}

/** A topic filter of a rule. */
export interface Pattern {
  readonly text: string
  readonly levels: TopicLevels
  /** Indexes of the levels with placeholders. */
  readonly placeholders: readonly number[]
  /** The pattern belongs to a rule that denies, so any name that a topic can contain is inserted. */
  readonly denies: boolean
}

export function patternOf(text: string, denies = false): Pattern {
  const levels = levelsOf(text)
  return { text, levels, placeholders: levels.flatMap((level, at) => (hasPlaceholder(level) ? [at] : [])), denies }
}

export function hasPlaceholder(level: string): boolean {
  return placeholder.test(level)
}

const placeholder = /%[cu]/
const allPlaceholders = /%[cu]/g

/** Whether all placeholders can be replaced for this client. */
export function isUsable({ levels, placeholders, denies }: Pattern, subject: Subject): boolean {
  return placeholders.every((at) => filledLevel(levels[at]!, at, subject, denies) !== undefined)
}

/**
 * Replaces the placeholders of a level. Clients choose their ids, so a rule that allows must not match more topics
 * because of a name: it is ignored for names with wildcards, slashes or control characters, or with "$" at the start of
 * a topic. A rule that denies must also apply to such names.
 * @returns undefined when the name is empty or not allowed here. Contains slashes only if `denies` is true.
 */
export function filledLevel(
  level: string,
  at: number,
  { clientId, user = '' }: Subject,
  denies: boolean,
): string | undefined {
  const isAccepted = denies ? isInTopics : isPlain
  if (level.includes('%c') && !isAccepted(clientId)) return undefined
  if (level.includes('%u') && !isAccepted(user)) return undefined
  const filled = level === '%c' ? clientId : level === '%u' ? user : replaced(level, clientId, user)
  return !denies && at === 0 && filled.startsWith('$') && !level.startsWith('$') ? undefined : filled
}

/** Replaces all placeholders in one pass, so that inserted text is not replaced again. */
function replaced(level: string, clientId: string, user: string): string {
  return level.replace(allPlaceholders, (which) => (which === '%c' ? clientId : user))
}

/** Topics cannot contain wildcards, so a rule with such a name would match nothing. */
function isInTopics(value: string): boolean {
  return !value.includes('+') && !value.includes('#') && value !== ''
}

function isPlain(value: string): boolean {
  for (let at = 0; at < value.length; at++) {
    const code = value.charCodeAt(at)
    if (code < 0x20 || (code >= 0x7f && code <= 0x9f) || code === 0x23 || code === 0x2b || code === 0x2f) return false
  }
  return value !== ''
}
