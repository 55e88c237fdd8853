import { explain, explainReceiving, explainUnusable, type Explanation, type Receiving } from '../../access/explain.ts'
import type { Subject } from '../../access/placeholders.ts'
import type { Action, Policy, Statement } from '../../access/rules.ts'
import { parseFilter, parseTopicName } from '../../mqtt/topic.ts'
import type { AclTestFlags } from '../acl.ts'
import { usage } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { inert } from '../terminal.ts'
import { readRules } from './source.ts'

export interface Question {
  readonly user: string
  readonly action: 'pub' | 'sub'
  readonly topic: string
}

interface AclAnswer {
  readonly allowed: boolean
  /** One for each action that must be allowed. */
  readonly decisions: readonly Explanation[]
  /** For sub: the messages that the client receives. */
  readonly receiving: Receiving | undefined
}

/** Prints whether a client may do something, and which rule decides. @returns whether it is allowed */
export function testAccess(question: Question, flags: AclTestFlags, io: Io): boolean {
  const { policies, config } = readRules(flags, io)
  const groups = config?.auth?.users?.users.get(question.user)?.groups ?? []
  const subject = { user: question.user, groups: [...groups, ...(flags.group ?? [])], clientId: flags.client ?? '' }
  const answer =
    question.action === 'pub'
      ? mayPublish(policies, subject, question, flags)
      : maySubscribe(policies, subject, question, flags)
  const unused = explainUnusable(policies, subject)
  if (flags.json) io.stdout.write(`${JSON.stringify(record(question, subject, answer, unused))}\n`)
  else {
    io.stdout.write(text(question, answer))
    for (const line of unused) note(io, `note: ${inert(line)}`)
  }
  return answer.allowed
}

function mayPublish(
  policies: readonly Policy[],
  subject: Subject,
  { topic }: Question,
  flags: AclTestFlags,
): AclAnswer {
  const name = checked(parseTopicName, topic)
  if (/^\$(SYS|share)(\/|$)/.test(name)) {
    const why = 'topics under $SYS and $share belong to the broker'
    return {
      allowed: false,
      decisions: [{ action: 'publish', allowed: false, rule: undefined, why }],
      receiving: undefined,
    }
  }
  const asked: Action[] = [
    'publish',
    ...(flags.retain ? (['retain'] as const) : []),
    ...(flags.will ? (['will'] as const) : []),
  ]
  const decisions = asked.map((action) => explain(policies, subject, action, name))
  return { allowed: decisions.every(({ allowed }) => allowed), decisions, receiving: undefined }
}

function maySubscribe(
  policies: readonly Policy[],
  subject: Subject,
  { topic }: Question,
  flags: AclTestFlags,
): AclAnswer {
  if (flags.retain || flags.will) throw usage('--retain and --will need pub')
  const { filter, group } = checked(parseFilter, topic)
  const asked: Action[] = ['subscribe', ...(group === undefined ? [] : (['shared'] as const))]
  const decisions = asked.map((action) => explain(policies, subject, action, filter))
  const allowed = decisions.every((decision) => decision.allowed)
  return { allowed, decisions, receiving: allowed ? explainReceiving(policies, subject, filter) : undefined }
}

function checked<T>(parse: (text: string) => T, text: string): T {
  try {
    return parse(text)
  } catch (fault) {
    throw usage((fault as Error).message)
  }
}

function text({ user, action, topic }: Question, { allowed, decisions, receiving }: AclAnswer): string {
  const who = user === '' ? 'an anonymous client' : user
  const may = `${allowed ? 'may' : 'may not'} ${action === 'pub' ? 'publish' : 'subscribe'} to ${topic}`
  const lines = [
    `${allowed ? 'allowed' : 'denied'}: ${who} ${may}`,
    ...decisions.map(({ action, why }) => `  ${action}: ${why}`),
    ...(receiving ? [`  receive: ${receiving.delivered} of the messages: ${receiving.why}`] : []),
  ]
  return lines.map((line) => `${inert(line)}\n`).join('')
}

function record(
  question: Question,
  { clientId, groups }: Subject,
  answer: AclAnswer,
  unusable: readonly string[],
): object {
  const { allowed, decisions, receiving } = answer
  return {
    schemaVersion: 1,
    ...question,
    clientId,
    groups,
    allowed,
    decisions: decisions.map(({ rule, ...rest }) => ({ ...rest, ...(rule && { rule: ruleRecord(rule) }) })),
    ...(receiving && { receiving: { ...receiving, rules: receiving.rules.map(ruleRecord) } }),
    unusable,
  }
}

function ruleRecord({ allows, text, place }: Statement): object {
  return { effect: allows ? 'allow' : 'deny', text, ...place }
}
