// The rules for a new user, beside those that the broker has.
import { covers, overlaps } from '../../../../node/config/rule-review/pattern-index.ts'
import { RuleReview } from '../../../../node/config/rule-review/review.ts'
import { levelsOf } from '../../../../clients/access/rules/placeholders.ts'
import {
  type Action,
  namesEverybody,
  refinementsOf,
  type Rule,
  ruleText,
} from '../../../../clients/access/rules/rules.ts'
import { rankingOf } from '../../acl/priority.ts'
import type { Grants } from './grants.ts'

/** @param receive a queue can get messages from any exchange, and `subscribe` decides which queues the user can read */
export function allowingRules(user: string, { publish, subscribe }: Grants, receive: readonly string[]): Rule[] {
  const granted: [Action, readonly string[]][] = [
    ['publish', publish],
    ['subscribe', subscribe],
    ['receive', receive],
    // For clients of RabbitMQ's MQTT plugin.
    ['retain', publish.filter((topic) => topic === '#')],
    ['will', publish.filter((topic) => topic === '#')],
  ]
  return rulesOf({ effect: 'allow', who: { users: [user] } }, granted)
}

/** Gives the grants of a new user the priorities that `acl set` would, so that the deny rules of an earlier import stay in effect. */
export function rankedRules(own: readonly Rule[], fileRules: readonly Rule[], warn: (text: string) => void): Rule[] {
  // A new user has no groups.
  const review = new RuleReview({
    policies: [],
    hasOtherRules: false,
    users: [],
    userCoverage: 'all',
    groupCoverage: 'all',
  })
  const [applying, overridden] = [new Set<string>(), new Set<string>()]
  const rules = own.flatMap((rule) => {
    // Each topic is ranked alone, because a lowered grant can conflict with the user's `denyingRules`.
    const byPriority = Map.groupBy(rule.topics, (topic) => {
      const ranking = rankingOf({ ...rule, topics: [topic] }, fileRules, fileRules.length, review)
      for (const text of ranking.applying) applying.add(text)
      for (const text of ranking.overridden) overridden.add(text)
      return ranking.priority
    })
    return Array.from(byPriority, ([priority, topics]) => ({ ...rule, topics, ...refinementsOf({ priority }) }))
  })
  if (applying.size > 0)
    warn(`its rules get a lower priority, so these deny rules still apply: ${[...applying].join('; ')}`)
  if (overridden.size > 0) warn(`its rules override these deny rules: ${[...overridden].join('; ')}`)
  return rules
}

/**
 * Keeps the broker's rules from giving a new user more than its own ones do.
 * @returns the text of a rule that no denial can cancel without also cancelling one of the user's own
 */
export function denyingRules(user: string, own: readonly Rule[], present: readonly Rule[]): Rule[] | string {
  const denials: Rule[] = []
  for (const rule of present) {
    const { effect, who, priority = 0 } = rule
    // A client can choose any id.
    if (effect === 'deny' || !(namesEverybody(who) || (who.clientIds ?? who.users?.includes(user)))) continue
    const denial = { effect: 'deny', who: { users: [user] }, ...(priority !== 0 && { priority }) } as const
    // A rule that allows these features has no effect, but one that denies them has.
    const topics = rule.topics.filter((topic) => !/^\$(?:delayed|tx)\//.test(topic))
    const cancellable = own.filter((one) => (one.priority ?? 0) <= priority)
    const excess: [Action, string[]][] = []
    // The other actions have no effect without these.
    for (const action of rule.actions.filter((one) => ['publish', 'subscribe', 'receive'].includes(one))) {
      const granted = cancellable.flatMap((one) => (one.actions.includes(action) ? one.topics.map(levelsOf) : []))
      const beyond = topics.filter((topic) => !granted.some((filter) => covers(filter, levelsOf(topic))))
      if (beyond.some((topic) => granted.some((filter) => overlaps(filter, levelsOf(topic))))) return ruleText(rule)
      excess.push([action, beyond])
    }
    denials.push(...rulesOf(denial, excess))
  }
  return denials
}

/** Actions with the same topics share a rule. */
function rulesOf(
  common: Omit<Rule, 'actions' | 'topics'>,
  topicsByAction: readonly [Action, readonly string[]][],
): Rule[] {
  const groups = Map.groupBy(topicsByAction, ([, topics]) => JSON.stringify(topics))
  const rules = Array.from(groups.values(), (same) => ({
    ...common,
    actions: same.map(([action]) => action),
    topics: same[0]![1],
  }))
  return rules.filter(({ topics }) => topics.length > 0)
}

/** Rules that differ only in their users become one. */
export function joinedRules(rules: readonly Rule[]): Rule[] {
  const groups = Map.groupBy(rules, (rule) => JSON.stringify({ ...rule, who: undefined }))
  return Array.from(groups.values(), (same) => ({
    ...same[0]!,
    who: { users: [...new Set(same.flatMap(({ who }) => who.users!))] },
  }))
}
