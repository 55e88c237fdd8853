import { attempt } from '../../../base/util/attempt.ts'
import { hasPlaceholder, levelsOf, patternOf, type Subject } from '../rules/placeholders.ts'
import { RequestedTopic, RuleTree } from '../rules/rule-tree.ts'
import { Act, actionsOf, checkTopic, everyAction, type Restriction, type Rule } from '../rules/rules.ts'
import { openDenialFault } from '../rules/topic-spelling.ts'

// Converts the field `acl` of EMQX, from a token or an HTTP service, to a restriction. It has two forms:
//
//   [{ permission, action, topic, qos?, retain? }]    the first match decides; without one, the other rules do
//   { pub: [topic], sub: [topic], all: [topic] }      whatever is not listed is denied
//
// EMQX checks only the filter of a subscription. Here its rules also decide `receive`, so a wider filter gains nothing.

const publishing = Act.publish | Act.retain
const subscribing = Act.subscribe | Act.receive
const actionBits = new Map<unknown, number>([
  ['pub', publishing],
  ['publish', publishing],
  ['sub', subscribing],
  ['subscribe', subscribing],
  ['all', publishing | subscribing],
])
const listNames = ['pub', 'sub', 'all']
const maxTopics = 1000

/** One topic of a rule of EMQX. */
interface Entry {
  /** Its place in `acl`, such as `acl[2]`. */
  readonly path: string
  readonly effect: Rule['effect']
  /** Bits of `Act`. */
  readonly actions: number
  readonly topic: string
  /** The topic had the prefix `eq `, so its wildcards match only themselves. */
  readonly isExact: boolean
  /** The field with a condition that the rules of the broker cannot express. */
  readonly condition?: 'qos' | 'retain' | undefined
}

class AclError extends Error {}

/** Whether the value was probably written for EMQX, even if it has an error. */
export function resemblesEmqxAcl(acl: unknown): boolean {
  if (Array.isArray(acl)) return acl.some((rule) => isObject(rule) && 'permission' in rule)
  return isObject(acl) && listNames.some((name) => name in acl)
}

/** @param place names the source of the rules in explanations. @returns a description of the first error, as text */
export function restrictionOf(acl: unknown, place: string, user?: string): Restriction | string {
  try {
    if (!Array.isArray(acl) && !isObject(acl)) throw new AclError('acl is neither a list of rules nor an object')
    const entries = Array.isArray(acl) ? acl.flatMap((rule, at) => entriesOfRule(rule, at, user)) : entriesOfLists(acl)
    if (entries.length > maxTopics) throw new AclError(`acl has more than ${maxTopics} topics`)
    const unmatched = everyAction & ~(Array.isArray(acl) ? deniedEverywhere(entries) : publishing | subscribing)
    checkConditions(entries, unmatched)
    const rules = entries.flatMap((entry, at) => (entry.condition ? [] : rulesOf(entry, -at, place)))
    const omitted = entries.find(({ condition }) => condition)
    return { rules, unmatched, ...(omitted && { omitted: conditionFault(omitted) }) }
  } catch (error) {
    if (error instanceof AclError) return error.message
    throw error
  }
}

function entriesOfLists(lists: Readonly<Record<string, unknown>>): Entry[] {
  return Object.entries(lists).flatMap(([name, topics]) => {
    if (!listNames.includes(name)) throw new AclError(`acl has ${quoted(name)}, which is not pub, sub or all`)
    const path = `acl.${name}`
    return topicsOf(topics ?? [], path).map((topic) => ({
      path,
      effect: 'allow',
      actions: actionBits.get(name)!,
      ...topic,
    }))
  })
}

function entriesOfRule(rule: unknown, at: number, user: string | undefined): Entry[] {
  const path = `acl[${at}]`
  if (!isObject(rule)) throw new AclError(`${path} is not a rule with permission, action and topic`)
  const { permission: effect, action, topic, topics, qos, retain, ...more } = rule
  const [unknown] = Object.keys(more)
  if (unknown !== undefined) throw new AclError(`${path} has ${quoted(unknown)}, which cannot be applied`)
  if (effect !== 'allow' && effect !== 'deny') throw new AclError(`${path}.permission is not allow or deny`)
  let actions = actionBits.get(action)
  if (actions === undefined) throw new AclError(`${path}.action is not publish, subscribe or all`)
  if (topic !== undefined && topics !== undefined) throw new AclError(`${path} has both topic and topics`)
  const retained = actions & Act.publish ? retainOf(retain, path) : undefined
  if (retained !== undefined) actions &= retained ? ~Act.publish : ~Act.retain
  // A retained message needs `publish` too, so it cannot be allowed where other messages are denied.
  const favoursRetained = retained === (effect === 'allow')
  const condition = !isEveryQos(qos, path) ? 'qos' : favoursRetained ? 'retain' : undefined
  const named = topics === undefined ? topicsOf([topic], `${path}.topic`) : topicsOf(topics, `${path}.topics`)
  // `topicsOf` has found that all are texts. One with `eq` is meant literally.
  for (const text of effect === 'deny' ? ((topics ?? [topic]) as string[]) : []) {
    const fault = text.startsWith('eq ') ? undefined : openDenialFault(emqxTopicOf(text).topic, user)
    if (fault !== undefined) throw new AclError(`${path} would leave a topic open: ${fault}`)
  }
  return named.map((one) => ({ path, effect, actions, condition, ...one }))
}

/** Whether a rule is for retained messages or for the others; undefined: for both. */
function retainOf(value: unknown, path: string): boolean | undefined {
  if (value === undefined || value === null || value === 'all') return undefined
  if (isOneOf(value, true, 1, 'true', '1')) return true
  if (isOneOf(value, false, 0, 'false', '0')) return false
  throw new AclError(`${path}.retain is not true or false`)
}

function isEveryQos(value: unknown, path: string): boolean {
  if (value === undefined || value === null) return true
  const levels: unknown[] = typeof value === 'string' ? value.split(',') : [value].flat()
  if (!levels.every((level) => isOneOf(level, 0, 1, 2, '0', '1', '2')))
    throw new AclError(`${path}.qos is not a list of 0, 1 and 2`)
  return new Set(levels.map(Number)).size === 3
}

function topicsOf(value: unknown, path: string): Pick<Entry, 'topic' | 'isExact'>[] {
  if (!Array.isArray(value)) throw new AclError(`${path} is not a list of topics`)
  return value.map((text: unknown) => {
    if (typeof text !== 'string') throw new AclError(`${path} is missing or not text`)
    if (hasPlaceholder(text)) throw new AclError(`${path} has %c or %u: write \${clientid} or \${username}`)
    const converted = emqxTopicOf(text)
    if (attempt(() => checkTopic(text.replace(/^eq /, ''))) === undefined)
      throw new AclError(`${path} has ${quoted(text)}, which is not a topic filter without $share`)
    if (!text.startsWith('eq ') && hasEmqxSyntax(converted.topic))
      throw new AclError(`${path} has a placeholder other than \${clientid} and \${username}`)
    return converted
  })
}

/** Converts `eq ` and the placeholders `${clientid}` and `${username}`. Other placeholders stay as they are. */
export function emqxTopicOf(text: string): { readonly topic: string; readonly isExact: boolean } {
  // EMQX replaces no placeholders after `eq`.
  if (text.startsWith('eq ')) return { topic: text.slice(3), isExact: /[+#]/.test(text) }
  return { topic: text.replaceAll('${clientid}', '%c').replaceAll('${username}', '%u'), isExact: false }
}

/** Whether a topic would be taken literally in a rule of the broker, unlike in EMQX. */
export function hasEmqxSyntax(topic: string): boolean {
  return topic.startsWith('eq ') || topic.includes('${')
}

/** "#" does not match the `$` topics of queues, streams and exchanges, but a rule that denies it is meant for everything. */
function deniedEverywhere(entries: readonly Entry[]): number {
  const denials = entries.filter(({ effect, topic, isExact }) => effect === 'deny' && topic === '#' && !isExact)
  return denials.reduce((bits, { actions }) => bits | actions, 0)
}

/** A rule with a condition can be left out only if it restricts nothing: it allows, and is no exception to a denial. */
function checkConditions(entries: readonly Entry[], unmatched: number): void {
  if (entries.every(({ condition }) => condition === undefined)) return
  const laterDenials = new RuleTree<number>()
  for (const entry of [...entries].reverse()) {
    const { effect, actions, topic, condition } = entry
    const filter = levelsOf(topic)
      .map((level) => (hasPlaceholder(level) ? '+' : level))
      .join('/')
    if (condition) {
      const denied = [~unmatched]
      laterDenials.overlapping(new RequestedTopic(filter), nobody, denied)
      if (effect === 'deny' || denied.some((bits) => bits & actions)) throw new AclError(conditionFault(entry))
    }
    if (effect === 'deny') laterDenials.add(patternOf(filter), actions)
  }
}

const nobody: Subject = { user: undefined, groups: [], clientId: '' }
const conditionFaults = {
  qos: 'permissions do not depend on the QoS',
  retain: 'a client that may retain a message may also publish it without retaining it',
}

function conditionFault({ path, condition }: Entry): string {
  return `${path}.${condition} cannot be applied: ${conditionFaults[condition!]}`
}

/** EMQX has no permissions of their own for wills and shared subscriptions. */
function withImplied(actions: number): number {
  return actions | (actions & Act.publish ? Act.will : 0) | (actions & Act.subscribe ? Act.shared : 0)
}

function rulesOf({ path, effect, actions, topic, isExact }: Entry, priority: number, place: string): Rule[] {
  const rule = { effect, who: { everybody: true }, topics: [topic], priority } as const
  const placed = { ...rule, place: { source: `${place}, ${path}` } }
  const named = (bits: number): Rule['actions'] => actionsOf(effect === 'allow' ? withImplied(bits) : bits)
  if (!isExact) return [{ ...placed, actions: named(actions) }]
  // Only a subscription can have wildcards. If it is denied, other filters may still deliver its messages.
  if (!(actions & Act.subscribe)) return []
  const subscription: Rule = { ...placed, actions: named(Act.subscribe), filters: 'exact' }
  return effect === 'deny' ? [subscription] : [subscription, { ...placed, actions: ['receive'] }]
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null
}

function isOneOf(value: unknown, ...values: unknown[]): boolean {
  return values.includes(value)
}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, 64))
}
