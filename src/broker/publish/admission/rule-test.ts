import {
  explain,
  explainConsuming,
  explainReceiving,
  explainUnusable,
  type Receiving,
  type RuleExplanation,
} from '../../../clients/access/rules/explain.ts'
import { type ClientPermissions, Permissions } from '../../../clients/access/rules/permissions.ts'
import type { Subject } from '../../../clients/access/rules/placeholders.ts'
import {
  type Action,
  actionsOf,
  type Policy,
  type RulePlace,
  type Statement,
} from '../../../clients/access/rules/rules.ts'
import { originalOf } from '../../../base/message/dead-letter-topic.ts'
import { MqttError } from '../../../base/message/reason.ts'
import { tenantLevel } from '../../../base/message/tenant-name.ts'
import { parseFilter, parseTopicName, Topic } from '../../../base/message/topic.ts'
import { parseDestinationFilter } from '../../../destinations/address.ts'
import type { Definitions } from '../../../destinations/definition.ts'
import { type Address, reservedTopic } from './address.ts'
import { addressFor } from './ingresses.ts'
import { denialBy } from './needs.ts'
import { isReservedBy, publishActions, publishDenial, type Reservations } from './permission-checks.ts'
import { neededFilters, reservedFilter, subscribeDenial } from '../../../destinations/consumers/subscribe-checks.ts'
import type { Permitted } from '../../../sessions/rights.ts'
import { emqxFilterRefusal } from '../../rewrite/emqx-filters.ts'
import { RewriteRules } from '../../rewrite/rewriter.ts'
import type { RewriteRule } from '../../rewrite/rules.ts'
import { hasOriginal } from '../../../base/message/original-topic.ts'

// The functions of the broker decide. This file only finds the rules that explain their answers.

export interface Question {
  /** The client belongs to a tenant. */
  readonly hasTenant?: boolean | undefined
  readonly reservations?: Reservations | undefined
  readonly rewrite?: readonly RewriteRule[] | undefined
  /** The queues and streams of the configuration. */
  readonly destinations?: Definitions | undefined
  /** Keys of the configuration that may give the client further rules. */
  readonly untested?: readonly string[] | undefined
  readonly user: string
  readonly action: 'pub' | 'sub'
  readonly topic: string
  readonly retain?: boolean | undefined
  readonly will?: boolean | undefined
}

interface RuleResult {
  readonly allowed: boolean
  /** No rule can allow it. */
  readonly isReserved?: true
  /** One for each action that must be allowed. */
  readonly decisions: readonly RuleExplanation[]
  /** For sub: the messages that the client receives. */
  readonly receiving?: Receiving | undefined
}

export interface RuleAnswer extends RuleResult {
  readonly unusable: string[]
  /** The topics or filters that were tested instead of the one in the question. */
  readonly rewrittenTo?: string[] | undefined
  /** How to allow what the rules deny. */
  readonly remedy?: string | undefined
}

/** Whether a client with these rules may do something, and which of them decide. @throws MqttError for an invalid topic */
export function answerOf(policies: readonly Policy[], subject: Subject, question: Question): RuleAnswer {
  const { user = '', groups, clientId } = subject
  const rights = new Permissions(policies).limiting({ user, groups }, clientId)?.at(subject.address)
  const answer = answerFor(rights, question, subject)
  const configured = policies.flatMap(({ externalSource }) => externalSource ?? [])
  const others = (question.untested ?? []).filter((key) => !configured.some((one) => one.startsWith(key)))
  const untested = [...configured, ...others].join(' and ')
  const withLimit = (one: RuleExplanation): RuleExplanation =>
    untested === '' ? one : { ...one, why: `${one.why} (rules from ${untested} were not tested)` }
  return { ...answer, decisions: answer.decisions.map(withLimit) }
}

/** As `answerOf`, for the permissions of a client that has authenticated. @param rights undefined: it may do everything */
export function answerFor(
  rights: ClientPermissions | undefined,
  question: Question,
  subject: Subject = { user: question.user, groups: [], clientId: '' },
): RuleAnswer {
  const { action, topic } = question
  const rewriter = new RewriteRules(question.rewrite ?? [], topics).for(subject)
  if (action === 'pub') parseTopicName(topic)
  else parseFilter(topic)
  let parts: readonly { readonly filter: string; readonly isRest?: boolean }[] | undefined
  try {
    parts = action === 'sub' ? rewriter?.filters(topic) : rewriter && [{ filter: rewriter.topicName(topic) }]
  } catch (error) {
    if (!(error instanceof MqttError)) throw error
    return { ...refusedFor(action === 'pub' ? 'publish' : 'subscribe', error.message), unusable: [] }
  }
  const rewrittenTo = parts?.map(({ filter }) => filter)
  if (parts === undefined || rewrittenTo!.join() === topic) return answerAsGiven(rights, question)
  const answers = parts.map(({ filter }) => answerAsGiven(rights, { ...question, topic: filter }))
  // As in `SubscribeHandler`, one rewritten part is enough.
  const deciding = answers.find(({ allowed }, at) => allowed && !parts[at]!.isRest) ?? answers[0]!
  const decisions = answers.flatMap((answer, at) =>
    answer.decisions.map((one) => (parts.length === 1 ? one : { ...one, why: `${parts[at]!.filter}: ${one.why}` })),
  )
  return { ...deciding, decisions, rewrittenTo }
}

function answerAsGiven(rights: ClientPermissions | undefined, question: Question): RuleAnswer {
  const { action, topic, retain, will } = question
  const { policies, subject } = rights?.basis ?? { policies: [], subject: { user: '', groups: [], clientId: '' } }
  const basis = { policies, subject, rights, hasTenant: question.hasTenant === true }
  const result = (action === 'pub' ? mayPublish : maySubscribe)(basis, question)
  const writing = will ? (retain ? 'retainedWill' : 'will') : retain ? 'retain' : 'publish'
  const needsRule = (!result.allowed && !result.isReserved) || result.receiving?.delivered === 'none'
  const denial = needsRule ? denialBy(rights, action === 'pub' ? writing : 'subscribe', topic) : undefined
  return { ...result, unusable: explainUnusable(policies, subject), remedy: denial?.remedy }
}

/** The permissions of a client, and the rules that they come from. */
export interface Basis extends Permitted {
  readonly policies: readonly Policy[]
  readonly subject: Subject
}

const topics = { named: (name: string): Topic => new Topic(parseTopicName(name), Buffer.from(name)) }

function mayPublish(basis: Basis, { topic, retain = false, will = false, reservations }: Question): RuleResult {
  // Rules apply to topics without the prefix, so the name of the tenant does not matter.
  const prefix = basis.hasTenant ? `${tenantLevel}/any/` : ''
  const address = addressFor(will ? 'will' : 'publish', topics.named(prefix + parseTopicName(topic)), topics)
  if (address instanceof MqttError) return refusedFor('publish', address.message)
  if (reservations && isReservedBy(reservations, address)) return refusedFor('publish', reservedTopic.message)
  return explainPublishing(basis, address, publishActions(retain, will))
}

/** Whether a client may publish to an address, and why. @param actions from `publishActions` */
export function explainPublishing(basis: Basis, address: Address, actions: number): RuleResult {
  const denial = publishDenial(basis, address, actions)
  if (denial === reservedTopic) return refusedFor('publish', reservedText(address.topic))
  const explainAll = (topic: string): RuleExplanation[] =>
    actionsOf(actions).map((action) => explain(basis.policies, basis.subject, action, topic))
  if (address.feature !== undefined && basis.rights?.denies(actions, address.feature))
    return { allowed: false, decisions: explainAll(address.feature).filter(({ rule }) => rule?.allows === false) }
  if (address.kind === 'commit' || address.kind === 'abort')
    return {
      allowed: true,
      decisions: [{ action: 'publish', allowed: true, rule: undefined, why: 'no rule denies transactions' }],
    }
  return { allowed: denial === undefined, decisions: explainAll(address.topic.shown) }
}

function maySubscribe(basis: Basis, { topic, destinations }: Question): RuleResult {
  const { policies, subject } = basis
  const parsed = parseFilter(topic)
  const ofEmqx = emqxFilterRefusal(parsed.filter)
  if (ofEmqx) return refusedFor('subscribe', ofEmqx.message)
  const denial = subscribeDenial(basis, parsed)
  if (denial === reservedFilter) return refusedFor('subscribe', denial.message)
  const destination = parseDestinationFilter(parsed)
  const asked: Action[] = parsed.group === undefined ? ['subscribe'] : ['subscribe', 'shared']
  const decisions = destination
    ? neededFilters(parsed).flatMap(({ filter, group }) => explainConsuming(policies, subject, filter, group))
    : asked.map((action) => explain(policies, subject, action, parsed.filter))
  if (denial !== undefined) return { allowed: false, decisions }
  if (destination === undefined) return { allowed: true, decisions, receiving: receivingOf(basis, parsed.filter) }
  // The client of a tenant reads another queue or stream under this address.
  const configured = basis.hasTenant ? undefined : destinations?.get(destination.address)
  const filter = configured?.filter ?? destination.filter
  const need = `a consumer also needs receive on the topics of the ${destination.kind}'s messages`
  if (filter === undefined) {
    const withNeed = (one: RuleExplanation): RuleExplanation =>
      one.rule && one.action === 'subscribe' ? { ...one, why: `${one.why}; ${need}, which was not tested` } : one
    return { allowed: true, decisions: decisions.map(withNeed) }
  }
  const receiving = receivingOf(basis, filter)
  const why = receiving.delivered === 'all' ? receiving.why : `${receiving.why}; ${need} (${filter})`
  return { allowed: true, decisions, receiving: { ...receiving, why } }
}

/** A dead letter also needs the permission for the lost message. */
function receivingOf(basis: Basis, filter: string): Receiving {
  const own = explainReceiving(basis.policies, basis.subject, filter)
  if (own.delivered === 'none' || !hasOriginal(filter)) return own
  const original = receivingOf(basis, originalOf(filter))
  return original.delivered === 'all' ? own : { ...original, why: `by their original topics: ${original.why}` }
}

function reservedText({ shown }: Topic): string {
  return /^\$(SYS|share)(\/|$)/.test(shown)
    ? 'topics under $SYS and $share are reserved for the broker'
    : reservedTopic.message
}

function refusedFor(action: Action, why: string): RuleResult {
  return { allowed: false, isReserved: true, decisions: [{ action, allowed: false, rule: undefined, why }] }
}

/** The answer as `godwit acl test --json` and the admin API show it. */
export function answerRecord({ user, action, topic }: Question, { clientId, groups }: Subject, answer: RuleAnswer) {
  const { allowed, decisions, receiving, unusable, remedy, rewrittenTo } = answer
  return {
    user,
    action,
    topic,
    ...(rewrittenTo && { rewrittenTo }),
    clientId,
    groups: [...(groups ?? [])],
    allowed,
    decisions: decisions.map(({ rule, ...rest }) => ({ ...rest, ...(rule && { rule: ruleRecord(rule) }) })),
    ...(receiving && { receiving: { ...receiving, rules: receiving.rules.map(ruleRecord) } }),
    unusable,
    ...(remedy !== undefined && { remedy }),
  }
}

function ruleRecord({
  allows,
  text,
  place,
}: Statement): { effect: 'allow' | 'deny'; text: string } & Partial<RulePlace> {
  return { effect: allows ? 'allow' : 'deny', text, ...place }
}
