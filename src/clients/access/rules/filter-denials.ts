import { filledLevel, type Pattern, type Subject } from './placeholders.ts'
import { RequestedTopic, RuleTree } from './rule-tree.ts'
import {
  Act,
  allowsEverySubscription,
  type Policy,
  type Rule,
  RuleStage,
  type Stage,
  type Statement,
  ruleText,
  statementOf,
} from './rules.ts'
import { finish } from '../../../base/util/steps.ts'

// A rule in the configuration that denies only `subscribe` also withholds its messages from a client that may subscribe to a wider
// filter. That depends on the client's groups, its token and the other sources, so it is decided for each client and topic.
// A client without such a filter keeps `receive`: it gets these messages only from a queue, a stream or an automatic subscription.

/** A client uses each of these by its name, and never through a wider filter. */
export const namedTarget = /^\$(queue|stream|amqp)\//

/** A `priority`, even of 0, keeps the two actions separate, as in Mosquitto's dynamic security. @param rule as it is written */
export function deniesOnlyFilters({ effect, actions, priority, filters }: Rule): boolean {
  const isPlain = (priority ?? filters) === undefined
  return effect === 'deny' && isPlain && actions.includes('subscribe') && !actions.includes('receive')
}

/** The `filterDenials` of a policy with these rules. */
export function filterDenialsOf(rules: readonly Rule[]): Stage | undefined {
  const statements = rules.flatMap((rule) => {
    const topics = rule.isFilterDenial ? rule.topics.filter((topic) => !namedTarget.test(topic)) : []
    if (topics.length === 0) return []
    const text = `${ruleText(rule)}, which also withholds its messages from wider filters`
    return { ...statementOf({ ...rule, topics }), actions: Act.receive, text }
  })
  return statements.length === 0 ? undefined : finish(RuleStage.of(statements))
}

/** Adds a policy that withholds the messages, if one is needed. @param policies all that apply to a client */
export function withWithheldMessages(policies: readonly Policy[]): readonly Policy[] {
  const file = policies.find(({ filterDenials }) => filterDenials !== undefined)
  return file ? [...policies, { stages: [new WithheldMessages(file, policies)], always: 0 }] : policies
}

/** It lists no statements, because they repeat those of the file. */
class WithheldMessages implements Stage {
  readonly statements = []
  readonly size = 0
  readonly withPlaceholders = []
  readonly #file: Policy
  readonly #denials: Stage
  readonly #policies: readonly Policy[]

  constructor(file: Policy, policies: readonly Policy[]) {
    this.#file = file
    this.#denials = file.filterDenials!
    this.#policies = policies
  }

  statementAt(index: number): Statement {
    return this.#denials.statementAt(index)
  }

  covering(requested: RequestedTopic, subject: Subject): Statement[] {
    return this.#applying(this.#denials.covering(requested, subject), 'overlapping', requested, subject)
  }

  overlapping(requested: RequestedTopic, subject: Subject): Statement[] {
    return this.#applying(this.#denials.overlapping(requested, subject), 'covering', requested, subject)
  }

  inOrder(found: readonly Statement[]): Statement[] {
    return this.#denials.inOrder(found)
  }

  /** @param search finds the exceptions: any of them keeps a denial from covering a filter, and a complete one from overlapping it */
  #applying(
    found: Statement[],
    search: 'covering' | 'overlapping',
    requested: RequestedTopic,
    subject: Subject,
  ): Statement[] {
    if (found.length === 0) return found
    const { stages } = this.#file
    // With `emqxAuthorization`, the client's own rules are an earlier stage.
    const hasException = stages.some((stage) =>
      stage[search](requested, subject).some(
        ({ allows, actions, priority = 0 }) =>
          allows && (actions & (Act.subscribe | Act.receive)) !== 0 && (priority > 0 || stage !== stages.at(-1)),
      ),
    )
    const isOpen = (filter: string): boolean => this.#denials.covering(new RequestedTopic(filter), subject).length === 0
    return !hasException && this.#policies.some((one) => allowedFilters(one, requested, subject).some(isOpen))
      ? found
      : []
  }
}

/** The widest filters that a policy allows, and that match some of the requested topics. */
function allowedFilters(policy: Policy, requested: RequestedTopic, subject: Subject): string[] {
  if (allowsEverySubscription(policy)) return [requested.reserved ? `${requested.levels[0]!}/#` : '#']
  const tree = new RuleTree<Pattern>()
  for (const { allows, actions, patterns } of policy.stages.flatMap((stage) => stage.overlapping(requested, subject)))
    if (allows && (actions & Act.subscribe) !== 0) for (const pattern of patterns) tree.add(pattern, pattern)
  const found: Pattern[] = []
  tree.overlapping(requested, subject, found)
  return found.map(({ levels }) => levels.map((level, at) => filledLevel(level, at, subject, false)).join('/'))
}
