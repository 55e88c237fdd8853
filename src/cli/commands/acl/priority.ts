import { isDeepStrictEqual } from 'node:util'
import { hasConditions } from '../../../clients/access/rules/conditions.ts'
import { hasPlaceholder, levelsOf } from '../../../clients/access/rules/placeholders.ts'
import { type Rule, ruleText, type Who } from '../../../clients/access/rules/rules.ts'
import { covers, overlaps } from '../../../node/config/rule-review/pattern-index.ts'
import type { RuleReview } from '../../../node/config/rule-review/review.ts'
import { openRule } from '../defs/rabbitmq/open-rule.ts'

// Imports write priorities of 0 and below, so that a deny rule that is added later wins. An allow rule at the default
// priority would override the imported deny rules too. It is meant to do so only for a catch-all, which denies "#" to everybody.

export interface Ranking {
  readonly priority: number
  /** The deny rules for its clients that still apply because of this priority. */
  readonly applying: readonly string[]
  /** Those that the new rule overrides. */
  readonly overridden: readonly string[]
}

/** A deny rule that the new rule would override at priority 0. */
interface Denial {
  readonly text: string
  readonly priority: number
  readonly isCatchAll: boolean
  /** It can apply to a client of the new rule, given the current members of the groups. */
  readonly sharesClients: boolean
}

const maxListed = 5

/** The priority for a new rule of a file. @param at the index in `rules` that it replaces or is appended at */
export function rankingOf(rule: Rule, rules: readonly Rule[], at: number, review: RuleReview): Ranking {
  if (rule.effect === 'deny') return { priority: 0, applying: [], overridden: [] }
  const hasOpenRule = rules.some((other) => isDeepStrictEqual(other, openRule))
  const denials = rules.flatMap((other, index) =>
    index === at ? [] : denialOf(other, index, rule, review, hasOpenRule),
  )
  const specific = denials.filter(({ isCatchAll }) => !isCatchAll)
  const shared = denials.filter(({ sharesClients }) => sharesClients)
  const aboveCatchAlls = shared.reduce(
    (low, one) => (one.isCatchAll ? Math.max(low, one.priority + 1) : low),
    -Infinity,
  )
  // Groups change, so the deny rules of other clients count too, unless a catch-all would then cancel the new rule.
  const preferred = Math.max(lowestOf(specific), aboveCatchAlls)
  const priority = Math.min(preferred, lowestOf(specific.filter(({ sharesClients }) => sharesClients)))
  const applying = shared.filter((one) => one.priority >= priority).map(({ text }) => text)
  const overridden = shared.filter((one) => one.priority < priority).map(({ text }) => text)
  return { priority, applying, overridden }
}

/** What `acl set` says about a ranking. */
export function notesOf({ priority, applying, overridden }: Ranking): string[] {
  return [
    ...listed(
      `this rule gets priority ${priority}, so these deny rules still apply; to override them, remove its priority from the file:`,
      applying,
    ),
    ...listed('warning: for its clients and topics, this rule overrides these deny rules:', overridden),
  ]
}

function denialOf(other: Rule, index: number, rule: Rule, review: RuleReview, hasOpenRule: boolean): Denial[] {
  const { effect, who, actions, topics, filters, priority = 0 } = other
  if (effect === 'allow' || priority >= 0 || !actions.some((action) => rule.actions.includes(action))) return []
  const sharesClients = review.mayShareClients(rule.who, who)
  // No change of a group makes the rule of one user apply to another.
  if (!sharesClients && rule.who.groups === undefined && who.groups === undefined) return []
  const allowed = rule.topics.map((topic) => levelsOf(topic).map((level) => (hasPlaceholder(level) ? '+' : level)))
  const meets = filters === 'exact' ? covers : overlaps
  const opened = topics.filter((topic) => allowed.some((levels) => meets(levels, levelsOf(topic))))
  if (opened.length === 0) return []
  // A rule that names clients blocks them, and is not a default. The users of a RabbitMQ import have a denial that only takes
  // `openRule` away from them, so a rule that names such a user can still grant more.
  const cancelsOpenRule =
    hasOpenRule && priority === openRule.priority && namesOnlyUsers(who) && namesOnlyUsers(rule.who)
  const isForAll = who.everybody === true && !hasConditions(who)
  const isDefault = topics.includes('#') && filters === undefined && (isForAll || cancelsOpenRule)
  return [
    {
      text: `rule ${index + 1} (${ruleText(other)})`,
      priority,
      isCatchAll: isDefault && opened.every((topic) => /^(\$[^/]*\/)?#$/.test(topic)),
      sharesClients,
    },
  ]
}

function namesOnlyUsers(who: Who): boolean {
  return Object.keys(who).join() === 'users'
}

function lowestOf(denials: readonly Denial[]): number {
  return denials.reduce((lowest, { priority }) => Math.min(lowest, priority), 0)
}

function listed(heading: string, denials: readonly string[]): string[] {
  if (denials.length === 0) return []
  const more = denials.length > maxListed ? [`  and ${denials.length - maxListed} more`] : []
  return [heading, ...denials.slice(0, maxListed).map((text) => `  ${text}`), ...more]
}
