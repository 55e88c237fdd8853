import { deniesOnlyFilters, namedTarget } from '../../../clients/access/rules/filter-denials.ts'
import { hasPlaceholder, levelsOf, type TopicLevels } from '../../../clients/access/rules/placeholders.ts'
import { type Action, namesEverybody, type Rule, statementOf, type Who } from '../../../clients/access/rules/rules.ts'
import { covers, overlaps } from './pattern-index.ts'
import { type Mistake, nameKeys, spellingMistakes } from './spelling.ts'

/**
 * The mistakes that leave the topics of a deny rule open. They are errors, because nobody would notice them: unlike an allow rule
 * that does not work, such a rule gets no client rejected.
 * @param allRules lists the rules of the broker, with or without this one
 */
export function denialMistakes(rule: Rule, allRules: () => readonly Rule[]): Mistake[] {
  if (rule.effect === 'allow') return []
  const misspelt = spellingMistakes(statementOf(rule), false)
  return deniesOnlyFilters(rule) ? [...misspelt, ...widerFilters(rule, allRules())] : misspelt
}

/** Finds the topics that clients may not subscribe to, but still receive with a filter that another rule allows. */
function widerFilters(denial: Rule, rules: readonly Rule[]): Mistake[] {
  const related = [denial, ...rules].filter(({ who, filters }) => !filters && shareClients(denial.who, who))
  const filtersOf = (effect: Rule['effect'], action: Action): TopicLevels[] =>
    related.flatMap((one) => (one.effect === effect && one.actions.includes(action) ? one.topics.map(levelsOf) : []))
  const isDenied = (action: Action, filter: TopicLevels): boolean =>
    filtersOf('deny', action).some((denied) => covers(denied, filter))
  for (const topic of denial.topics) {
    const levels = levelsOf(topic)
    const reaching = (action: Action): TopicLevels[] => filtersOf('allow', action).filter((one) => reaches(one, levels))
    if (namedTarget.test(topic) || isDenied('receive', levels) || reaching('receive').length === 0) continue
    const wider = reaching('subscribe').find((filter) => !isDenied('subscribe', filter))
    if (wider === undefined) continue
    const fault = `${topic} is denied only for subscribe, so its messages still arrive with the filter ${wider.join('/')}`
    return [['actions', `${fault}; also deny receive, or write read for both`]]
  }
  return []
}

/** Whether a filter matches some of the denied topics, whatever name fills its placeholders. */
function reaches(filter: TopicLevels, denied: TopicLevels): boolean {
  const fitsAnyName = (level: string, at: number): boolean =>
    !hasPlaceholder(level) || [level, '+', '#', undefined].includes(denied[at])
  return overlaps(filter, denied) && filter.every(fitsAnyName)
}

/** As far as the rules show it. The members of a group are not known here. */
function shareClients(one: Who, other: Who): boolean {
  if (namesEverybody(one) || namesEverybody(other) || (one.anonymous && other.anonymous)) return true
  return nameKeys.some((key) => !new Set(one[key]).isDisjointFrom(new Set(other[key])))
}
