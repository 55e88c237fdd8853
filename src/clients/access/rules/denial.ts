import { originalOf } from '../../../base/message/dead-letter-topic.ts'
import { hasOriginal } from '../../../base/message/original-topic.ts'
import type { Denial } from '../../../base/message/remedy.ts'
import { hasConditions } from './conditions.ts'
import { statementText } from './explain.ts'
import type { RuleBasis } from './permissions.ts'
import type { Subject } from './placeholders.ts'
import { type RemedyStep, remedyText } from './remedy-steps.ts'
import { RequestedTopic } from './rule-tree.ts'
import {
  Act,
  type Action,
  actionSets,
  allowsEverySubscription,
  byPriority,
  type Policy,
  type Statement,
} from './rules.ts'

// Finds all that keeps a client from an action, so that one remedy is enough:
//
//   needs ─▶ for each source of rules: its deny rules, and whether it allows the action without them ─▶ steps ─▶ text

/** Actions that a request needs on one topic or filter, as rules name it. */
export interface Need {
  readonly actions: readonly Action[]
  readonly topic: string
  /** The actions need no allow rule, and only a deny rule stops them. */
  readonly onlyUndenied?: true
  /** For the address of a queue or stream: the topic that an `acl_file` must let the client read. */
  readonly aclFileTopic?: string
}

/** A dead letter also needs the permission for the lost message. */
export function receivingNeeds(topic: string): Need[] {
  return [{ actions: ['receive'], topic }, ...(hasOriginal(topic) ? receivingNeeds(originalOf(topic)) : [])]
}

/** Why the rules deny a request, and what allows it. Undefined: they allow it. */
export function explainDenial(basis: RuleBasis, needs: readonly Need[]): Denial | undefined {
  // Some requests, such as an AMQP binding, need all topics of their filter.
  return denialOf(basis, needs, 'covering') ?? denialOf(basis, needs, 'overlapping')
}

type Search = 'covering' | 'overlapping'

function denialOf(basis: RuleBasis, needs: readonly Need[], search: Search): Denial | undefined {
  const { policies, subject, withoutId } = basis
  const denials = new Map<string, readonly [Policy, Statement]>()
  const unlisted = new Set<Policy>()
  const missing = new Map<string, Set<Action>>()
  const hasOwnRules = policies.some(({ unmatched }) => unmatched === undefined)
  for (const client of withoutId ? [subject, withoutId] : [subject])
    for (const need of needs)
      for (const action of need.actions) {
        let isAllowed = need.onlyUndenied ?? !hasOwnRules
        let needsOverride = false
        for (const policy of policies) {
          const { denying, allows } = findingOf(policy, client, need, action, search)
          for (const rule of denying) denials.set(statementText(rule), [policy, rule])
          needsOverride ||= denying.some((rule) => isCatchAll(policy, rule))
          if (policy.unmatched === undefined) isAllowed ||= allows
          else if (!allows && !need.onlyUndenied && (policy.unmatched & Act[action]) === 0) unlisted.add(policy)
        }
        if (!isAllowed || needsOverride) missing.getOrInsertComputed(need.topic, () => new Set()).add(action)
      }
  const [firstDenial] = denials.keys()
  const [list] = unlisted
  const rules = [...denials.values()]
  const catchAll = rules.find(([policy, rule]) => isCatchAll(policy, rule))?.[1]
  const steps = [
    ...[...unlisted].map((policy): RemedyStep => ({ kind: 'log-in', source: policy.logInSource! })),
    ...[...missing].map(([topic, actions]) => allowing(basis, needs, topic, [...actions], catchAll)),
    ...rules.flatMap(([policy, rule]) => (isCatchAll(policy, rule) ? [] : removal(policy, rule))),
  ]
  if (steps.length === 0) return undefined
  const omitted = policies.find(({ isOfEmqx }) => isOfEmqx)?.omitted
  const cause = list ? `the ACL from ${list.logInSource} does not allow it` : omitted
  return { cause: firstDenial === undefined ? cause : `denied by ${firstDenial}`, remedy: remedyText(steps) }
}

interface Finding {
  /** The deny rules that decide, also those that would decide if the earlier ones were removed. */
  readonly denying: Statement[]
  readonly allows: boolean
}

function findingOf(policy: Policy, subject: Subject, need: Need, action: Action, search: Search): Finding {
  const { topic, aclFileTopic } = need
  if (aclFileTopic === undefined || !allowsEverySubscription(policy))
    return walk(policy, subject, topic, action, search)
  const ofLine = walk(policy, subject, aclFileTopic, 'receive', search)
  return { ...ofLine, denying: [...walk(policy, subject, topic, 'receive', search).denying, ...ofLine.denying] }
}

function walk(policy: Policy, subject: Subject, topic: string, action: Action, search: Search): Finding {
  const denying: Statement[] = []
  if ((policy.always & Act[action]) !== 0) return { denying, allows: true }
  const requested = new RequestedTopic(topic)
  // A subscription to a filter is never denied for a part of it.
  const hasParts = search === 'overlapping' && (action === 'publish' || action === 'receive')
  for (const stage of policy.stages) {
    const partial = hasParts ? stage.overlapping(requested, subject).filter(({ allows }) => !allows) : []
    const found = [...stage.covering(requested, subject), ...partial]
    for (const equal of byPriority(stage.inOrder(found.filter(({ actions }) => (actions & Act[action]) !== 0)))) {
      denying.push(...equal.filter(({ allows }) => !allows))
      if (equal.some((rule) => isCatchAll(policy, rule))) return { denying, allows: false }
      if (equal.some(({ allows }) => allows)) return { denying, allows: true }
    }
  }
  return { denying, allows: false }
}

/** The imported default that `godwit acl set allow` overrides in a file. Removing it would give other clients access too. */
function isCatchAll(policy: Policy, { allows, priority = 0, who, filters, patterns }: Statement): boolean {
  const isForAll = who.everybody === true && !hasConditions(who) && filters === undefined
  return (
    !allows &&
    priority < 0 &&
    isForAll &&
    isConfiguration(policy) &&
    patterns.some(({ text }) => text === '#') &&
    patterns.every(({ text }) => /^(\$[^/]*\/)?#$/.test(text))
  )
}

/** Whether these are the `permissions` of a configuration. They are the last stage, which the ACL of a client may precede. */
function isConfiguration(policy: Policy): boolean {
  const { stages, isStored, logInSource } = policy
  return (stages.at(-1)?.size ?? 0) > 0 && !isStored && logInSource === undefined && !allowsEverySubscription(policy)
}

function allowing(
  { policies, subject: { user } }: RuleBasis,
  needs: readonly Need[],
  topic: string,
  actions: readonly Action[],
  catchAll: Statement | undefined,
): RemedyStep {
  const step = { kind: 'allow', actions, topic, user } as const
  const place = policies.find(isConfiguration)?.stages.at(-1)!.statementAt(0).place
  if (place?.line !== undefined) return catchAll ? { ...step, file: place.source } : step
  if (catchAll) return { kind: 'edit', place: catchAll.place }
  if (policies.some(({ isStored }) => isStored)) return { ...step, isStored: true }
  // A first rule in the configuration would deny everything to the clients that have no rules of their own.
  const [source] = policies.flatMap(({ logInSource, externalSource }) => logInSource ?? externalSource ?? [])
  if (source !== undefined && !policies.some(allowsEverySubscription)) return { kind: 'log-in', source }
  const line = needs.find((need) => need.topic === topic)?.aclFileTopic ?? topic
  return {
    kind: 'acl-file',
    access: actions.some((action) => actionSets.write.includes(action)) ? 'write' : 'read',
    topic: line,
  }
}

function removal(policy: Policy, rule: Statement): RemedyStep {
  const { place, id } = rule
  if (policy.logInSource !== undefined) return { kind: 'log-in', source: policy.logInSource }
  if (id !== undefined) return { kind: 'remove-stored', id }
  const index = isConfiguration(policy) && place?.line !== undefined ? policy.stages.at(-1)!.indexOf?.(rule) : undefined
  return index === undefined ? { kind: 'edit', place } : { kind: 'remove', number: index + 1, file: place!.source }
}
