import {
  explain,
  explainConsuming,
  explainReceiving,
  explainUnusable,
  type Receiving,
  type RuleExplanation,
} from '../../../clients/access/rules/explain.ts'
import { Permissions } from '../../../clients/access/rules/permissions.ts'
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
import {
  forbiddenFeature,
  isReservedBy,
  publishActions,
  publishDenial,
  type Reservations,
} from './permission-checks.ts'
import { neededFilters, reservedFilter, subscribeDenial } from '../../../destinations/consumers/subscribe-checks.ts'
import type { Permitted } from '../../../sessions/rights.ts'
import { hasOriginal } from '../../../base/message/original-topic.ts'

// The functions of the broker decide. This file only finds the rules that explain their answers.

export interface Question {
  /** The client belongs to a tenant. */
  readonly hasTenant?: boolean | undefined
  readonly reservations?: Reservations | undefined
  /** The queues and streams of the configuration. */
  readonly destinations?: Definitions | undefined
  readonly user: string
  readonly action: 'pub' | 'sub'
  readonly topic: string
  readonly retain?: boolean | undefined
  readonly will?: boolean | undefined
}

interface RuleResult {
  readonly allowed: boolean
  /** One for each action that must be allowed. */
  readonly decisions: readonly RuleExplanation[]
  /** For sub: the messages that the client receives. */
  readonly receiving?: Receiving | undefined
}

export interface RuleAnswer extends RuleResult {
  readonly unusable: string[]
}

/** Whether a client may do something, and which rules decide. @throws MqttError for an invalid topic */
export function answerOf(policies: readonly Policy[], subject: Subject, question: Question): RuleAnswer {
  const { user = '', groups, clientId } = subject
  const rights = new Permissions(policies).limiting({ user, groups }, clientId)?.at(subject.address)
  const basis = { policies, subject, rights, hasTenant: question.hasTenant === true }
  const decide = question.action === 'pub' ? mayPublish : maySubscribe
  const result = decide(basis, question)
  const external = policies.flatMap(({ externalSource }) => externalSource ?? []).join(' and ')
  const withLimit = (one: RuleExplanation): RuleExplanation =>
    external === '' ? one : { ...one, why: `${one.why} (rules from ${external} were not tested)` }
  return { ...result, decisions: result.decisions.map(withLimit), unusable: explainUnusable(policies, subject) }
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
  if (denial === forbiddenFeature)
    return { allowed: false, decisions: explainAll(address.feature!).filter(({ rule }) => rule?.allows === false) }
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
  return { allowed: false, decisions: [{ action, allowed: false, rule: undefined, why }] }
}

/** The answer as `godwit acl test --json` and the admin API show it. */
export function answerRecord({ user, action, topic }: Question, { clientId, groups }: Subject, answer: RuleAnswer) {
  const { allowed, decisions, receiving, unusable } = answer
  return {
    user,
    action,
    topic,
    clientId,
    groups: [...(groups ?? [])],
    allowed,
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
