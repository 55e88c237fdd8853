import { hasPlaceholder, type Pattern } from '../../../clients/access/rules/placeholders.ts'
import type { Statement } from '../../../clients/access/rules/rules.ts'
import { foreignPlaceholder, foreignWildcard } from '../../../clients/access/rules/topic-spelling.ts'
import { filterWarning } from '../filter-warnings.ts'

/** What is wrong with a part of a rule, such as `topics.0`, and how to correct it. */
export type Mistake = readonly [key: string, message: string]

export const nameKeys = ['users', 'groups', 'clientIds'] as const

/** The mistakes that a rule shows by itself. @param isAclLine it is a line of an acl_file */
export function spellingMistakes(statement: Statement, isAclLine: boolean): Mistake[] {
  const { patterns, who } = statement
  const isOnlyAnonymous = who.anonymous === true && Object.keys(who).length === 1
  const found: Mistake[] = []
  for (const [at, pattern] of patterns.entries()) {
    const message = placeholderMistake(pattern, isAclLine, isOnlyAnonymous) ?? wildcardMistake(pattern, isAclLine)
    if (message !== undefined) found.push([`topics.${at}`, message])
  }
  if (who.anonymous && who.userPattern !== undefined)
    found.push(['who.userPattern', 'never matches anonymous clients; give them their own rule'])
  for (const key of nameKeys) {
    if (who[key]?.some(isList))
      found.push([`who.${key}`, 'a name that contains a comma is a single name; list each name separately'])
    if (who[key]?.some(isNamePattern))
      found.push([
        `who.${key}`,
        'names cannot contain wildcards or placeholders; list each name, or use a group or everybody',
      ])
  }
  return found
}

/** The subject of a certificate has commas between its `key=value` pairs. */
export function isList(name: string): boolean {
  return name.includes(',') && !name.includes('=')
}

/** The name of a certificate can begin with `*.`. */
export function isNamePattern(name: string): boolean {
  return /\*$|^([#+]|%[uc]|\$all)$/.test(name)
}

function placeholderMistake(pattern: Pattern, isAclLine: boolean, isOnlyAnonymous: boolean): string | undefined {
  const { text, placeholders } = pattern
  const foreign = foreignPlaceholder.exec(text)?.[0]
  if (foreign !== undefined)
    return `${foreign} is not replaced; write ${replacementOf(foreign)}${isAclLine ? ', in a pattern line' : ''}`
  // Only a `topic` line has no placeholders although its text has one. `%c3` is a percent-encoded byte.
  if (placeholders.length === 0 && hasPlaceholder(text.replace(/%c[0-9a-f]%/g, '')))
    return '%u and %c are not replaced in a topic line; begin the line with pattern, which applies to every client'
  if (isOnlyAnonymous && placeholders.length > 0 && text.includes('%u'))
    return 'anonymous clients have no user name for %u; write %c for the client ID'
  return undefined
}

function replacementOf(placeholder: string): string {
  if (/user|%U/i.test(placeholder)) return '%u for the user name'
  return /client|%C/i.test(placeholder)
    ? '%c for the client ID'
    : '%u for the user name, %c for the client ID, or + for any level'
}

function wildcardMistake({ text }: Pattern, isAclLine: boolean): string | undefined {
  const general = filterWarning(text, isAclLine ? 'write each on its own line' : undefined)
  if (general !== undefined) return general
  const wildcard = foreignWildcard.exec(text)?.[0]
  return wildcard && `${wildcard} is not an MQTT wildcard; use + for one whole level, or # for all remaining levels`
}
