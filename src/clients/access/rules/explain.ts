import { isUsable, type Subject } from './placeholders.ts'
import { RequestedTopic } from './rule-tree.ts'
import {
  Act,
  type Action,
  allowsEverySubscription,
  everyAction,
  byPriority,
  type Policy,
  type RulePlace,
  type Statement,
  unusable,
  usesAddresses,
} from './rules.ts'

/** Why an action is allowed or denied. */
export interface RuleExplanation {
  readonly action: Action
  readonly allowed: boolean
  /** The rule that has decided; undefined when no rule applies. */
  readonly rule: Statement | undefined
  readonly why: string
}

/** Which messages of a subscription are delivered. */
export interface Receiving {
  readonly delivered: 'all' | 'some' | 'none'
  readonly why: string
  readonly rules: readonly Statement[]
}

/**
 * Explains whether an action on a topic, or a subscription to a filter, is allowed, and which rule decides. The result
 * is the same as that of `ClientPermissions`.
 * @param topic a topic or filter, without `$share/group/`
 */
export function explain(policies: readonly Policy[], subject: Subject, action: Action, topic: string): RuleExplanation {
  const restriction = policies.find(({ unmatched }) => unmatched !== undefined)
  if (restriction) {
    const acl = `the ACL from ${restriction.logInSource ?? 'its authentication'}`
    const rule = deciding(restriction, subject, Act[action], new RequestedTopic(topic))
    if (rule ? !rule.allows : (restriction.unmatched! & Act[action]) === 0)
      return {
        action,
        allowed: false,
        rule,
        why: rule ? `denied by ${statementText(rule)}` : `${acl} does not allow it`,
      }
    const others = policies.filter((policy) => policy !== restriction)
    if (others.length === 0) return { action, allowed: true, rule, why: `${acl} does not deny it` }
    return explain(others, subject, action, topic)
  }
  if (policies.length === 0) return { action, allowed: true, rule: undefined, why: noRules }
  const matching = policies.flatMap((policy) => deciding(policy, subject, Act[action], new RequestedTopic(topic)) ?? [])
  const rule = matching.find(({ allows }) => !allows) ?? matching[0]
  if (rule)
    return {
      action,
      allowed: rule.allows,
      rule,
      why: `${rule.allows ? 'allowed' : 'denied'} by ${statementText(rule)}`,
    }
  if (policies.some(({ always }) => always === everyAction))
    return { action, allowed: true, rule: undefined, why: 'everything is allowed that no rule denies' }
  const always = policies.some((policy) => (policy.always & Act[action]) !== 0)
  return { action, allowed: always, rule: undefined, why: always ? alwaysSubscribes : 'no rule allows it' }
}

/** Explains `ClientPermissions.mayConsume`. */
export function explainConsuming(
  policies: readonly Policy[],
  subject: Subject,
  filter: string,
  group: string | undefined,
): RuleExplanation[] {
  const actions: Action[] = group === undefined ? ['subscribe'] : ['subscribe', 'shared']
  const files = policies.filter(allowsEverySubscription)
  if (files.length === 0) return actions.map((action) => explain(policies, subject, action, filter))
  const rules = policies.filter((policy) => !files.includes(policy))
  const line = group === undefined ? filter : `$share/${group}/${filter}`
  const ofAddress = explain(files, subject, 'receive', filter)
  const ofFile = ofAddress.rule?.allows === false ? ofAddress : explain(files, subject, 'receive', line)
  return actions.map((action) => {
    const found = [explain(rules, subject, action, filter), ofFile].filter(({ rule }) => rule !== undefined)
    const decisive = found.find(({ allowed }) => !allowed) ?? found[0]
    const why = `no rule allows it: an acl_file needs a line such as "topic read ${line}"`
    return { ...(decisive ?? { allowed: false, rule: undefined, why }), action }
  })
}

/** The statement of a policy that decides about the action. */
function deciding(policy: Policy, subject: Subject, action: number, requested: RequestedTopic): Statement | undefined {
  if ((policy.always & action) !== 0) return undefined
  for (const stage of policy.stages) {
    const matching = stage.inOrder(stage.covering(requested, subject)).filter(({ actions }) => (actions & action) !== 0)
    const [highest = []] = byPriority(matching)
    if (highest.length > 0) return highest.find(({ allows }) => !allows) ?? highest[0]
  }
  return undefined
}

/** Explains which messages of a subscription are delivered. Permissions are checked for the topic of each message. */
export function explainReceiving(policies: readonly Policy[], subject: Subject, filter: string): Receiving {
  if (policies.length === 0) return { delivered: 'all', why: noRules, rules: [] }
  const whole = explain(policies, subject, 'receive', filter)
  const requested = new RequestedTopic(filter)
  const isForReceiving = ({ actions }: Statement): boolean => (actions & Act.receive) !== 0
  const applying = ({ stages, isOfEmqx }: Policy): Policy['stages'] =>
    isOfEmqx && stages[0]!.covering(requested, subject).some(isForReceiving) ? stages.slice(0, 1) : stages
  const matching = [...new Set(policies.flatMap(applying))]
    .flatMap((stage) => stage.inOrder(stage.overlapping(requested, subject)))
    .filter(isForReceiving)
  // Priorities count only among the rules of one source.
  const rank = ({ priority = 0, place }: Statement): number =>
    whole.rule && place?.source === whole.rule.place?.source ? priority - (whole.rule.priority ?? 0) : 0
  const denials = matching.filter((statement) => !statement.allows && rank(statement) >= 0)
  const isDenied = whole.rule !== undefined && !whole.allowed
  const grants = matching.filter((statement) => statement.allows && (!isDenied || rank(statement) > 0))
  if (isDenied && grants.length === 0) return { delivered: 'none', why: whole.why, rules: [whole.rule] }
  if (grants.length === 0) return { delivered: 'none', why: 'no rule allows any of them', rules: [] }
  if (denials.length > 0)
    return {
      delivered: 'some',
      why: `some are withheld by ${denials.map(statementText).join(', and by ')}`,
      rules: denials,
    }
  if (whole.rule) return { delivered: 'all', why: whole.why, rules: [whole.rule] }
  return {
    delivered: 'some',
    why: `only what is allowed by ${grants.map(statementText).join(', or by ')}`,
    rules: grants,
  }
}

/**
 * Rules for this client that have no effect, because its client id or user name cannot be inserted into their topics.
 */
export function explainUnusable(policies: readonly Policy[], subject: Subject): string[] {
  const notes = policies.flatMap((policy) =>
    [...unusable(policy, subject)].map(([statement, pattern]) => {
      const used = [
        ...(pattern.text.includes('%c') ? ['client ID'] : []),
        ...(pattern.text.includes('%u') ? ['user name'] : []),
      ]
      const invalidField =
        used.length === 1 ? used[0]! : isUsable(pattern, { ...subject, clientId: 'x' }) ? 'client ID' : 'user name'
      const value = invalidField === 'client ID' ? subject.clientId : (subject.user ?? '')
      const what =
        value === '' ? `there is no ${invalidField}` : `the ${invalidField} ${JSON.stringify(value)} cannot be used`
      return `${placeText(statement.place)}${what} in ${pattern.text}, so that this topic ${statement.allows ? 'allows' : 'denies'} nothing`
    }),
  )
  return usesAddresses(policies) && subject.address === undefined ? [...notes, noAddress] : notes
}

const noAddress = 'no address was given, so rules with an address count only if they deny'
const noRules = 'there are no rules, so everything is allowed'
const alwaysSubscribes = 'an acl_file allows every subscription, and withholds the messages that may not be read'

/** `godwit.yaml:12:5: deny receive on a/+/s for everybody` */
export function statementText({ place, text }: Statement): string {
  return `${placeText(place)}${text}`
}

function placeText(place: RulePlace | undefined): string {
  if (place === undefined) return 'a rule in its token: '
  const { source, line, column } = place
  return `${source}${line === undefined ? '' : `:${line}`}${column === undefined ? '' : `:${column}`}: `
}
