import { actions, type Rule } from '../../../../clients/access/rules/rules.ts'
import { allTopics } from './grants.ts'

/** Keeps the rights of the clients of a broker without rules. Imported users get a denial of the same priority, which cancels it. */
export const openRule: Rule = {
  effect: 'allow',
  who: { everybody: true },
  actions,
  topics: [...allTopics, '$SYS/#', '$dlq/#', '$events/#', '$sparkplug/#', '$command/#'],
  priority: -1,
}
