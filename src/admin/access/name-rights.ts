import { finish, type Slices } from '../../base/util/steps.ts'
import { compileNamePattern, hasConditions } from '../../clients/access/rules/conditions.ts'
import { filledLevel, hasPlaceholder, type Pattern, type Subject } from '../../clients/access/rules/placeholders.ts'
import { RequestedTopic } from '../../clients/access/rules/rule-tree.ts'
import { namesEverybody, RuleStage, type Statement, statementOf, type Who } from '../../clients/access/rules/rules.ts'
import type { AccessInUse } from '../routes/access.ts'

export type AccessRules = Pick<AccessInUse, 'policies' | 'stored' | 'usesNamesAsIds'>

/**
 * Says what a new user would be allowed because of its name, beyond the rights of its groups and topics of its own. Undefined: nothing.
 * A client ID counts only if a listener derives it from the name. Otherwise every user can choose any ID.
 */
export async function rightsOfName(
  access: AccessRules,
  { name, groups }: { readonly name: string; readonly groups: readonly string[] },
  slices: Slices,
): Promise<string | undefined> {
  const subject = { user: name, groups, clientId: access.usesNamesAsIds ? name : '' }
  const ofGroups: Statement[] = []
  const ofName: Statement[] = []
  /** The topics that other users have too, or that contain their names. */
  const common: Pattern[] = []
  for (const statement of statementsOf(access)) {
    if (slices.isOver()) await slices.next()
    if (!statement?.allows) continue
    const { who } = statement
    // A rule outlasts its user, or names one that has not connected yet.
    if (who.users?.includes(name)) return `an ACL rule grants access to the user ${JSON.stringify(name)}`
    const list = selectsByName(who, subject) ? ofName : isForGroups(who, groups) ? ofGroups : undefined
    list?.push(statement)
    for (const pattern of statement.patterns) if (list || pattern.placeholders.length > 0) common.push(pattern)
  }

  const granting = finish(RuleStage.of(ofGroups.filter(({ who }) => !hasConditions(who))))
  for (const { patterns, actions, priority = 0, text } of ofName)
    for (const pattern of patterns) {
      if (isOwn(pattern, subject)) continue
      const granted = granting
        .covering(new RequestedTopic(widest(pattern).join('/')), subject)
        .reduce((bits, one) => ((one.priority ?? 0) >= priority ? bits | one.actions : bits), 0)
      if ((actions & ~granted) !== 0)
        return `the ACL rule "${text}" gives ${JSON.stringify(name)} access to ${pattern.text}, which no rule grants to its groups`
    }

  for (const { patterns } of [...ofGroups, ...ofName])
    for (const own of patterns) {
      if (slices.isOver()) await slices.next()
      const taken = own.placeholders.length > 0 ? common.find((other) => takesOver(own, other, subject)) : undefined
      if (taken)
        return `for ${JSON.stringify(name)}, ${own.text} in the ACL rules would include topics of ${taken.text}`
    }
  return undefined
}

/** Undefined stands for a stored rule that denies, so that the caller can pause. */
function* statementsOf({ policies, stored }: AccessRules): Iterable<Statement | undefined> {
  for (const stage of policies.flatMap(({ stages }) => stages))
    for (let index = 0; index < stage.size; index++) yield stage.statementAt(index)
  for (const [, rule] of stored.rules.entries()) yield rule.effect === 'allow' ? statementOf(rule) : undefined
}

function namesGroups(who: Who, groups: readonly string[]): boolean {
  return namesEverybody(who) || groups.some((group) => who.groups?.includes(group))
}

function isForGroups(who: Who, groups: readonly string[]): boolean {
  return who.userPattern === undefined && namesGroups(who, groups)
}

/** The address does not count, because the user may connect from any. */
function selectsByName(who: Who, { user, groups, clientId }: Subject): boolean {
  const { userPattern, clientIdPattern, clientIds } = who
  const isMember = namesGroups(who, groups)
  if (userPattern !== undefined) return (isMember || clientIds !== undefined) && compileNamePattern(userPattern)(user!)
  if (clientId === '' || !(isMember || clientIds?.includes(clientId))) return false
  return clientIdPattern === undefined ? !isMember : compileNamePattern(clientIdPattern)(clientId)
}

/** All topics of the pattern contain the name. */
function isOwn({ levels, placeholders }: Pattern, { clientId }: Subject): boolean {
  return placeholders.some((at) => levels[at]!.includes('%u') || clientId !== '')
}

/** The filter for all values of the placeholders. */
function widest({ levels }: Pattern): string[] {
  return levels.map((level) => (hasPlaceholder(level) ? '+' : level))
}

/** Whether the name makes `own` match a fixed level of `other`, as the name `all` does with `devices/%u/#` and `devices/all/set`. */
function takesOver(own: Pattern, other: Pattern, subject: Subject): boolean {
  const isFilled = (at: number): boolean =>
    other.levels[at] !== undefined && filledLevel(own.levels[at]!, at, subject, false) === other.levels[at]
  return own.placeholders.some(isFilled) && overlap(widest(own), widest(other))
}

function overlap(one: readonly string[], other: readonly string[]): boolean {
  for (let at = 0; at < Math.max(one.length, other.length); at++) {
    const [a, b] = [one[at], other[at]]
    if (a === '#' || b === '#') return true
    if (a === undefined || b === undefined || (a !== b && a !== '+' && b !== '+')) return false
  }
  return true
}
