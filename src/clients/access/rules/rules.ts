import { parseFilter } from '../../../base/message/topic.ts'
import { ShardedMap } from '../../../base/util/sharded-map.ts'
import { compileConditions, type Condition, type Conditions, conditionTexts, hasConditions } from './conditions.ts'
import { hasPlaceholder, isUsable, levelsOf, type Pattern, patternOf, type Subject } from './placeholders.ts'
import { type RequestedTopic, joined, RuleTree } from './rule-tree.ts'
import { finish, itemsPerStep, type Steps } from '../../../base/util/steps.ts'

// Rules of the configuration, and their evaluation for a client and a topic.
//
//   Rule[] ──▶ Policy: stages ─▶ trees ─▶ statements           an acl_file of Mosquitto is also a policy
//                │
//                └▶ verdict(subject, topic): a bit for each allowed action, and for each denied one

export const actions = ['publish', 'subscribe', 'receive', 'retain', 'will', 'shared'] as const
export type Action = (typeof actions)[number]

/** One bit per action, so that several can be checked at once. */
export const Act = { publish: 1, subscribe: 2, receive: 4, retain: 8, will: 16, shared: 32 } as const
export const everyAction = 63

/** Short forms for the actions that a subscriber and a publisher usually need. */
export const actionSets: Readonly<Record<'read' | 'write', readonly Action[]>> = {
  read: ['subscribe', 'receive'],
  write: ['publish', 'retain', 'will'],
}

/** Replaces the short forms in a list of actions. */
export function expandedActions<Name extends string>(
  names: readonly Name[],
): (Exclude<Name, 'read' | 'write'> | Action)[] {
  const expand = (name: string): readonly string[] => (name === 'read' || name === 'write' ? actionSets[name] : [name])
  return [...new Set(names.flatMap(expand))] as Action[]
}

export function actionsOf(bits: number): Action[] {
  return actions.filter((action) => (bits & Act[action]) !== 0)
}

/** The clients that a rule applies to: those that one of these fields names, and that meet all conditions. */
export interface Who extends Conditions {
  readonly everybody?: true
  /** Clients without a user name. */
  readonly anonymous?: true
  readonly users?: readonly string[]
  readonly groups?: readonly string[]
  readonly clientIds?: readonly string[]
  /** Only with `everybody`: except clients with a wildcard in their id or user name. */
  readonly plain?: true
}

/** The position of a rule in the configuration. */
export interface RulePlace {
  readonly source: string
  readonly line?: number
  readonly column?: number
}

export interface Rule {
  readonly effect: 'allow' | 'deny'
  readonly who: Who
  readonly actions: readonly Action[]
  /** Topic filters. A whole level may be %c (client id) or %u (user name). */
  readonly topics: readonly string[]
  /** Of the rules that match, only those with the highest priority count. Default: 0. */
  readonly priority?: number
  /** Narrows a rule for subscriptions to the filters that are one of `topics`, or to those with a wildcard. */
  readonly filters?: 'exact' | 'wildcard'
  readonly place?: RulePlace
  /** Only in the configuration: the result of `deniesOnlyFilters`, because a priority of 0 is omitted here. */
  readonly isFilterDenial?: true
}

/** A compiled rule. */
export interface Statement extends Pick<Rule, 'priority' | 'filters'> {
  readonly allows: boolean
  readonly actions: number
  readonly patterns: readonly Pattern[]
  readonly who: Who
  /** Only if `who` has conditions. */
  readonly condition?: Condition
  /** The rule as text, for explanations. */
  readonly text: string
  readonly place: RulePlace | undefined
  /** Only for a stored rule. */
  readonly id?: string
}

export interface Policy {
  /** For each action, the first stage with a matching statement decides. */
  readonly stages: readonly Stage[]
  /** Actions that are allowed for all topics. */
  readonly always: number
  /** Only for the policy of a `Restriction`. */
  readonly unmatched?: number
  /** Only for an empty policy that represents the rules of a database or of tokens: their key in the configuration. */
  readonly externalSource?: string
  /** Only for rules that a client has got when it authenticated: where they come from. */
  readonly logInSource?: string
  readonly isStored?: true
  /** Only for the configuration: its denials of `subscribe`, as denials of `receive`. See `withWithheldMessages`. */
  readonly filterDenials?: Stage | undefined
  /** With `emqxAuthorization`: what the `Restriction` of a client allows is allowed before these rules apply. */
  readonly isOfEmqx?: boolean
  /** See `Restriction`. */
  readonly omitted?: string | undefined
  /** Some of its rules depend on the address of the client. */
  readonly usesAddresses?: true
}

/** Rules that take rights away: an action must be allowed by them, and also without them, unless a policy `isOfEmqx`. */
export interface Restriction {
  readonly rules: readonly Rule[]
  /** The actions (bits of `Act`) that stay possible where no rule matches. */
  readonly unmatched: number
  /** Names an allow rule that is left out, because its condition cannot be expressed. */
  readonly omitted?: string | undefined
}

export function usesAddresses(policies: readonly Policy[]): boolean {
  return policies.some((policy) => policy.usesAddresses)
}

/** An `acl_file` has no rules for subscriptions: it only says which topics a client may read. */
export function allowsEverySubscription({ always }: Policy): boolean {
  return (always & Act.subscribe) !== 0
}

/**
 * Statements of one source. Among those of equal priority, a denial wins. They are indexed by client and by topic, so that
 * statements for others cost no time.
 */
export interface Stage {
  readonly statements: readonly Statement[]
  /** Number of statements. */
  readonly size: number
  /** One of `statements`, which may be slow to list. */
  statementAt(index: number): Statement
  /** Statements with %c or %u, which may have no effect for some clients. */
  readonly withPlaceholders: readonly Statement[]
  /** Statements for this client that match all topics of the filter. May contain duplicates. */
  covering(requested: RequestedTopic, subject: Subject): Statement[]
  /** Statements for this client that match at least one topic of the filter. */
  overlapping(requested: RequestedTopic, subject: Subject): Statement[]
  /** The result of one search in the order of the file, without duplicates. */
  inOrder(found: readonly Statement[]): Statement[]
  /** The index of one of `statements`. */
  indexOf?(statement: Statement): number
}

/** A stage for statements of any kind. */
export class RuleStage implements Stage {
  readonly statements: readonly Statement[]
  readonly withPlaceholders: Statement[] = []
  // Undefined: no such statements. The rules in a token are for everybody, as only its client uses them.
  #everybody: Trees | undefined = undefined
  #plain: Trees | undefined = undefined
  #anonymous: Trees | undefined = undefined
  #users: TreesByName | undefined = undefined
  #groups: TreesByName | undefined = undefined
  #clientIds: TreesByName | undefined = undefined
  #indexes: Map<Statement, number> | undefined = undefined

  private constructor(statements: readonly Statement[]) {
    this.statements = statements
  }

  get size(): number {
    return this.statements.length
  }

  statementAt(index: number): Statement {
    return this.statements[index]!
  }

  static *of(statements: readonly Statement[]): Steps<Stage> {
    const stage = new RuleStage(statements)
    const trees = new ShardedMap<RuleTree<Statement>>()
    for (const [at, statement] of statements.entries()) {
      if (at % itemsPerStep === 0) yield
      const same = audienceOf(statement.who)
      let tree = trees.get(same)
      if (!tree) {
        trees.set(same, (tree = new RuleTree()))
        stage.#addTree(tree, statement.who)
      }
      for (const pattern of statement.patterns) tree.add(pattern, statement)
      if (statement.patterns.some(({ placeholders }) => placeholders.length > 0)) stage.withPlaceholders.push(statement)
    }
    return stage
  }

  covering(requested: RequestedTopic, subject: Subject): Statement[] {
    const found: Statement[] = []
    this.#each(subject, (tree) => tree.covering(requested, subject, found))
    return found.filter(
      (one) => (one.filters === undefined || isForFilter(one, requested)) && one.condition?.(subject) !== false,
    )
  }

  overlapping(requested: RequestedTopic, subject: Subject): Statement[] {
    const found: Statement[] = []
    this.#each(subject, (tree) => tree.overlapping(requested, subject, found))
    return found.filter(({ condition }) => condition?.(subject) !== false)
  }

  inOrder(found: readonly Statement[]): Statement[] {
    return [...new Set(found)].sort((a, b) => this.indexOf(a) - this.indexOf(b))
  }

  indexOf(statement: Statement): number {
    // Each denial is explained, so this must not search all rules.
    return (this.#indexes ??= new Map(this.statements.map((one, at) => [one, at]))).get(statement)!
  }

  #addTree(tree: RuleTree<Statement>, who: Who): void {
    const { plain, anonymous, users, groups, clientIds } = who
    const everybody = namesEverybody(who)
    if (everybody && plain) this.#plain = joined(this.#plain, tree)
    else if (everybody) this.#everybody = joined(this.#everybody, tree)
    if (everybody) return
    if (anonymous) this.#anonymous = joined(this.#anonymous, tree)
    if (users) addByName(tree, users, (this.#users ??= new ShardedMap()))
    if (groups) addByName(tree, groups, (this.#groups ??= new ShardedMap()))
    if (clientIds) addByName(tree, clientIds, (this.#clientIds ??= new ShardedMap()))
  }

  #each(subject: Subject, visit: (tree: RuleTree<Statement>) => void): void {
    this.#everybody?.forEach(visit)
    if (this.#plain !== undefined && hasNoWildcard(subject)) this.#plain.forEach(visit)
    if (isAnonymous(subject)) this.#anonymous?.forEach(visit)
    else this.#users?.get(subject.user!)?.forEach(visit)
    this.#clientIds?.get(subject.clientId)?.forEach(visit)
    if (this.#groups !== undefined) for (const group of subject.groups) this.#groups.get(group)?.forEach(visit)
  }
}

/**
 * Equal for statements that share a tree. It omits the conditions, which cannot be looked up by name: a search finds the statements
 * by topic, and tests only their conditions.
 */
function audienceOf(who: Who): string {
  if (namesEverybody(who)) return who.plain ? 'plain' : 'everybody'
  return JSON.stringify([who.anonymous, who.users, who.groups, who.clientIds])
}

function isForFilter({ filters, patterns }: Statement, { levels, open }: RequestedTopic): boolean {
  return filters === 'wildcard' ? open || levels.includes('+') : patterns.some(({ text }) => text === levels.join('/'))
}

type Trees = RuleTree<Statement>[]
type TreesByName = ShardedMap<Trees>

function addByName(tree: RuleTree<Statement>, names: readonly string[], byName: TreesByName): void {
  for (const name of names) byName.set(name, joined(byName.get(name), tree))
}

export function compileRules(rules: readonly Rule[]): Policy {
  const policy = { stages: [finish(RuleStage.of(rules.map(statementOf)))], always: 0 }
  return rules.some(({ who }) => who.address) ? { ...policy, usesAddresses: true } : policy
}

export function compileRestriction({ rules, ...rest }: Restriction): Policy {
  return { ...compileRules(rules), ...rest }
}

/** Returns the allowed actions in bits 0 to 7 and the denied ones from bit 8 on. `granted` combines them. */
export function verdict(policy: Policy, subject: Subject, requested: RequestedTopic): number {
  let allowed = policy.always
  let denied = 0
  for (const stage of policy.stages) {
    if ((allowed | denied) === everyAction) break
    for (const equal of byPriority(stage.covering(requested, subject))) {
      const open = everyAction & ~(allowed | denied)
      for (const { allows, actions } of equal)
        if (allows) allowed |= actions & open
        else denied |= actions & open
    }
  }
  return allowed | (denied << 8)
}

/** The statements of each priority, the highest first. */
export function byPriority(statements: Statement[]): Statement[][] {
  if (statements.every(({ priority }) => priority === undefined)) return [statements]
  const priorities = [...new Set(statements.map(({ priority = 0 }) => priority))].sort((a, b) => b - a)
  return priorities.map((wanted) => statements.filter(({ priority = 0 }) => priority === wanted))
}

/** The allowed actions of one or more verdicts that were joined by `|`. A denial wins. */
export function granted(verdicts: number): number {
  return verdicts & ~(verdicts >> 8) & everyAction
}

/**
 * Checks the topic of a rule.
 * @throws Error, or MqttError for a violation of the standard
 */
export function checkTopic(text: string): string {
  if (parseFilter(text).group !== undefined || text.startsWith('$share/'))
    throw new Error('a rule applies to topics, and "shared" is an action: omit $share/<group>/')
  for (const level of levelsOf(text))
    if (hasPlaceholder(level) && level.length > 2)
      throw new Error(`%c and %u must fill a whole level, unlike in "${level}"`)
  return text
}

/** Statements that have no effect for this client, because its id or name cannot be inserted into their topics. */
export function* unusable(policy: Policy, subject: Subject): Generator<readonly [Statement, Pattern]> {
  for (const statement of policy.stages.flatMap(({ withPlaceholders }) => withPlaceholders)) {
    if (!isFor(statement.who, subject) || statement.condition?.(subject) === false) continue
    for (const pattern of statement.patterns) if (!isUsable(pattern, subject)) yield [statement, pattern]
  }
}

function isAnonymous({ user }: Subject): boolean {
  return user === undefined || user === ''
}

export function statementOf(rule: Rule): Statement {
  return {
    allows: rule.effect === 'allow',
    actions: rule.actions.reduce((bits, action) => bits | Act[action], 0),
    patterns: rule.topics.map((topic) => patternOf(topic, rule.effect === 'deny')),
    who: rule.who,
    ...(hasConditions(rule.who) && { condition: compileConditions(rule.who, rule.effect === 'allow') }),
    text: ruleText(rule),
    place: rule.place,
    ...refinementsOf(rule),
  }
}

/**
 * Makes a denial of `subscribe` also deny `receive`, because any other source may allow a wider filter. Not for the configuration file,
 * where priorities can make exceptions for only one of the two: see `withWithheldMessages`.
 */
export function withDeniedMessages<R extends Rule>(rule: R): R {
  const { effect, actions, filters } = rule
  const isOpen = effect === 'deny' && !filters && actions.includes('subscribe') && !actions.includes('receive')
  return isOpen ? { ...rule, actions: [...actions, 'receive'] } : rule
}

/** The optional fields that a rule has. */
export function refinementsOf({
  priority,
  filters,
}: { readonly [Key in 'priority' | 'filters']?: Rule[Key] | undefined }): Pick<Rule, 'priority' | 'filters'> {
  return { ...(priority ? { priority } : {}), ...(filters && { filters }) }
}

/** Such as ` (priority -1, exact filters)`; empty for a rule without these fields. */
export function refinementText({ priority, filters }: Pick<Rule, 'priority' | 'filters'>): string {
  const parts = [...(priority ? [`priority ${priority}`] : []), ...(filters ? [`${filters} filters`] : [])]
  return parts.length === 0 ? '' : ` (${parts.join(', ')})`
}

/** Conditions that stand alone narrow the set of all clients. */
export function namesEverybody(who: Who): boolean {
  return who.everybody ?? (hasConditions(who) && !(who.anonymous ?? who.users ?? who.groups ?? who.clientIds))
}

/** Whether `who` selects a client, as in a rule that allows. */
export function clientTest(who: Who): (subject: Subject) => boolean {
  const condition = compileConditions(who, true)
  return (subject) => isFor(who, subject) && condition(subject)
}

function isFor(who: Who, subject: Subject): boolean {
  const { plain, anonymous, users, groups, clientIds } = who
  const { user, clientId } = subject
  if (namesEverybody(who)) return !plain || hasNoWildcard(subject)
  return (
    (isAnonymous(subject) ? anonymous === true : users?.includes(user!) === true) ||
    clientIds?.includes(clientId) === true ||
    subject.groups.some((group) => groups?.includes(group))
  )
}

function hasNoWildcard({ clientId, user = '' }: Subject): boolean {
  return !/[+#]/.test(clientId) && !/[+#]/.test(user)
}

export function ruleText(rule: Rule): string {
  return `${rule.effect} ${rule.actions.join(', ')} on ${rule.topics.join(', ')} for ${whoText(rule.who)}${refinementText(rule)}`
}

export function whoText(who: Who): string {
  if (!hasConditions(who)) return namesText(who)
  const names = namesEverybody(who) ? 'clients' : `${namesText(who)}, only`
  return `${names} with ${conditionTexts(who).join(' and ')}`
}

function namesText(who: Who): string {
  if (who.everybody) return 'everybody'
  const named = (name: string, list: readonly string[] | undefined): string[] =>
    list === undefined || list.length === 0 ? [] : [`${name}${list.length > 1 ? 's' : ''} ${list.join(', ')}`]
  return [
    ...(who.anonymous ? ['anonymous clients'] : []),
    ...named('user', who.users),
    ...named('group', who.groups),
    ...named('client id', who.clientIds),
  ].join(' or ')
}

/** A statement as lists of rules show it. */
export function statementFields(statement: Statement) {
  const { allows, who, actions, patterns } = statement
  const effect: Rule['effect'] = allows ? 'allow' : 'deny'
  const topics = patterns.map(({ text }) => text)
  return { effect, who, actions: actionsOf(actions), topics, ...refinementsOf(statement) }
}
