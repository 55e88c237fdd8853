import { parseFilter, parseTopicName } from '../mqtt/topic.ts'
import { explain, explainReceiving, explainUnusable, type RuleExplanation, type Receiving } from './explain.ts'
import type { Subject } from './placeholders.ts'
import type { Action, Policy, RulePlace, Statement } from './rules.ts'

export interface Question {
  readonly user: string
  readonly action: 'pub' | 'sub'
  readonly topic: string
  readonly retain?: boolean | undefined
  readonly will?: boolean | undefined
}

interface Decided {
  readonly allowed: boolean
  /** One for each action that must be allowed. */
  readonly decisions: readonly RuleExplanation[]
  /** For sub: the messages that the client receives. */
  readonly receiving?: Receiving | undefined
}

export interface RuleAnswer extends Decided {
  readonly unusable: string[]
}

/** Whether a client may do something, and which rules decide. @throws MqttError for an invalid topic */
export function answerOf(policies: readonly Policy[], subject: Subject, question: Question): RuleAnswer {
  const decide = question.action === 'pub' ? mayPublish : maySubscribe
  return { ...decide(policies, subject, question), unusable: explainUnusable(policies, subject) }
}

function mayPublish(policies: readonly Policy[], subject: Subject, question: Question): Decided {
  const name = parseTopicName(question.topic)
  if (/^\$(SYS|share)(\/|$)/.test(name)) {
    const why = 'topics under $SYS and $share belong to the broker'
    return { allowed: false, decisions: [{ action: 'publish', allowed: false, rule: undefined, why }] }
  }
  const asked: Action[] = ['publish', ...(['retain', 'will'] as const).filter((action) => question[action])]
  const decisions = asked.map((action) => explain(policies, subject, action, name))
  return { allowed: decisions.every(({ allowed }) => allowed), decisions }
}

function maySubscribe(policies: readonly Policy[], subject: Subject, { topic }: Question): Decided {
  const { filter, group } = parseFilter(topic)
  const asked: Action[] = ['subscribe', ...(group === undefined ? [] : (['shared'] as const))]
  const decisions = asked.map((action) => explain(policies, subject, action, filter))
  const allowed = decisions.every((decision) => decision.allowed)
  return { allowed, decisions, receiving: allowed ? explainReceiving(policies, subject, filter) : undefined }
}

/** The answer as `godwit acl test --json` and the admin API show it. */
export function answerRecord({ user, action, topic }: Question, { clientId, groups }: Subject, answer: RuleAnswer) {
  const { allowed, decisions, receiving, unusable } = answer
  return {
    ...{ user, action, topic, clientId, groups: [...(groups ?? [])], allowed },
    decisions: decisions.map(({ rule, ...rest }) => ({ ...rest, ...(rule && { rule: ruleRecord(rule) }) })),
    ...(receiving && { receiving: { ...receiving, rules: receiving.rules.map(ruleRecord) } }),
    unusable,
  }
}

function ruleRecord({
  allows,
  text,
  place,
}: Statement): { effect: 'allow' | 'deny'; text: string } & Partial<RulePlace> {
  return { effect: allows ? 'allow' : 'deny', text, ...place }
}
