import type { Pattern, TopicLevels } from '../../../clients/access/rules/placeholders.ts'
import {
  Act,
  type Action,
  actionsOf,
  allowsEverySubscription,
  namesEverybody,
  type Policy,
  type Statement,
  type Who,
} from '../../../clients/access/rules/rules.ts'
import type { Definitions } from '../../../destinations/definition.ts'
import { KnownNames, type NameSources } from './names.ts'
import { covers, overlaps, PatternIndex } from './pattern-index.ts'
import { type Mistake, spellingMistakes } from './spelling.ts'

/** What a review knows about a broker. */
export interface ReviewContext extends NameSources {
  /** The rules of the file, the stored rules and the acl_file. */
  readonly policies: readonly Policy[]
  /** The policy of `permissions`, whose rules can have priorities. */
  readonly ofFile?: Policy
  /** The members of `policies` that apply to some listeners only. */
  readonly ofListeners?: readonly Policy[]
  /** The queues and streams of the configuration. */
  readonly destinations?: Definitions | undefined
  /** Further rules, such as those in tokens, may allow an action that these rules lack. */
  readonly hasOtherRules: boolean
}

/** One topic of a rule. */
interface Entry {
  readonly statement: Statement
  readonly pattern: Pattern
  readonly policy: Policy
  /** Within a policy, the higher rank decides. */
  readonly rank: number
}

/** The clients that one name in `who` stands for. */
interface Client {
  readonly kind: 'everybody' | 'anonymous' | 'user' | 'group' | 'client id'
  readonly name: string
}

/** The first action has no effect without the second. */
const needs: readonly (readonly [Action, Action])[] = [
  ['retain', 'publish'],
  ['will', 'publish'],
  ['shared', 'subscribe'],
  ['subscribe', 'receive'],
  ['receive', 'subscribe'],
]

/** A subscription to these delivers messages with other topics. */
const destinations: readonly TopicLevels[] = [
  ['$queue', '#'],
  ['$stream', '#'],
  ['$dlq', '#'],
]

// Keys of an index that are not those of one client.
const anyClient = 'any'
const anyClientId = 'any client ID'

/** Finds rules that are valid, but cannot work as meant. When it is in doubt, it finds nothing. */
export class RuleReview {
  readonly #context: ReviewContext
  readonly #names: KnownNames
  /** Built on first use: most acl_files have only lines that allow, and need no index. */
  readonly #indexes = new Map<boolean, PatternIndex<Entry>>()
  /** For each policy, the highest rank of a rule that allows. */
  readonly #highestAllowed = new Map<Policy, number>()

  constructor(context: ReviewContext) {
    this.#context = context
    this.#names = new KnownNames(context)
    for (const policy of context.policies)
      for (const [statement, rank] of ranked(policy))
        if (statement.allows) this.#highestAllowed.set(policy, Math.max(rank, this.#highestAllowedIn(policy)))
  }

  /** @param policy one of the context @param only selects the rules to review */
  *mistakesIn(
    policy: Policy,
    only: (statement: Statement, index: number) => boolean = () => true,
  ): Generator<readonly [statement: Statement, index: number, mistake: Mistake], void, void> {
    const isAcl = allowsEverySubscription(policy)
    let index = -1
    let lastUser: string | undefined
    for (const [statement, rank] of ranked(policy)) {
      if (!only(statement, ++index)) continue
      const { who, patterns } = statement
      // The lines of an acl_file repeat the user of their section.
      const isRepeated = isAcl && who.users?.[0] === lastUser
      lastUser = who.users?.[0]
      const entries = patterns.map((pattern) => ({ statement, pattern, policy, rank }))
      const clients = clientsOf(who)
      const mistakes = [
        ...spellingMistakes(statement, isAcl).filter(([key]) => !(isRepeated && key.startsWith('who'))),
        ...(isRepeated ? [] : this.#names.mistakesOf(who)),
        ...this.#missingActions(entries, clients, statement),
        ...entries.flatMap((entry, at) =>
          this.#overridden(entry, clients).map((text) => [`topics.${at}`, text] as const),
        ),
      ]
      for (const mistake of mistakes) yield [statement, index, mistake]
    }
  }

  /** Whether one client can match both. Conditions are assumed to hold. */
  mayShareClients(one: Who, other: Who): boolean {
    const keys = new Set(clientsOf(other).map(keyOf))
    return clientsOf(one).some(
      (client) => this.#keysOf(client).some((key) => keys.has(key)) || this.#mayShare(client, other),
    )
  }

  #missingActions(entries: readonly Entry[], clients: readonly Client[], { allows, actions }: Statement): Mistake[] {
    const { hasOtherRules, policies } = this.#context
    if (!allows || hasOtherRules) return []
    const given = policies.reduce((bits, { always }) => bits | always, actions)
    const found = new Map<Action, Mistake>()
    for (const [action, needed] of needs) {
      if ((actions & Act[action]) === 0 || (given & Act[needed]) !== 0 || found.has(needed)) continue
      for (const entry of entries) {
        const client = clients.find((one) => !this.#mayHave(one, entry, action, needed))
        if (client === undefined) continue
        const fault = `${action} on ${entry.pattern.text} has no effect for ${clientText(client)} without ${needed}`
        const topics = needed === 'receive' && isDestination(entry.pattern) ? ' for the topics of its messages' : ''
        found.set(needed, ['actions', `${fault}; also allow ${needed}${topics}`])
        break
      }
    }
    if ((actions & Act.subscribe) === 0 || found.has('receive')) return [...found.values()]
    return [...found.values(), ...entries.flatMap((entry) => this.#unreceived(entry, clients))]
  }

  /** For a rule that lets clients read a configured queue or stream, whose filter they may not receive. */
  #unreceived(entry: Entry, clients: readonly Client[]): Mistake[] {
    const address = entry.pattern.text
    const filter = this.#context.destinations?.get(address)?.filter
    if (filter === undefined) return []
    const client = clients.find((one) => !this.#mayHave(one, entry, 'subscribe', 'receive', filter))
    if (client === undefined) return []
    const fault = `${address} delivers no messages matching its filter to ${clientText(client)}`
    return [['actions', `${fault}; also allow receive on ${filter}`]]
  }

  /** Whether another rule may give one of these clients the action that `action` needs. @param on the only filter that counts */
  #mayHave(client: Client, { statement, pattern }: Entry, action: Action, needed: Action, on?: string): boolean {
    // Kafka clients need only publish and subscribe to manage a topic.
    if (needed === 'receive' && pattern.levels[0] === '$stream' && (statement.actions & Act.publish) !== 0) return true
    const own = levelsFor(pattern, client)
    const filters = [own]
    if (action === 'receive') filters.push(...destinations)
    if (needed === 'receive' && isDestination(pattern)) filters.push(['#'], ...destinations)
    const index = this.#index(true)
    return (on === undefined ? filters : [on.split('/')]).some((filter) => {
      const gives = (other: Entry): boolean =>
        (other.statement.actions & Act[needed]) !== 0 &&
        !(client.kind === 'anonymous' && needsUserName(other.pattern)) &&
        overlaps(levelsFor(other.pattern, client), filter)
      // The clients of a rule that allows both actions, as that for administrators does, gain nothing by this rule.
      const givesSome = (other: Entry): boolean =>
        gives(other) && this.#mayShare(client, other.statement.who) && !allowsAll(other.statement, action, own)
      const knowsGroups =
        client.kind === 'anonymous' || (client.kind === 'user' && this.#names.knowsGroupsOf(client.name))
      return (
        this.#keysOf(client).some((key) => index.find(key, filter, 'overlaps', gives) !== undefined) ||
        index.find(knowsGroups ? anyClientId : anyClient, filter, 'overlaps', givesSome) !== undefined
      )
    })
  }

  /** Whether a rule for other names can apply to one of these clients. */
  #mayShare({ kind, name }: Client, who: Who): boolean {
    if (kind === 'everybody') return true
    if (kind === 'client id') return (who.anonymous ?? who.users ?? who.groups) !== undefined
    if (who.clientIds !== undefined) return true
    if (kind === 'group') return this.#names.mayBeMember(who, name)
    return kind === 'user' && who.groups !== undefined && !this.#names.knowsGroupsOf(name)
  }

  /** A message if nothing useful is left of this topic of a rule, for any of its clients. */
  #overridden(entry: Entry, clients: readonly Client[]): string[] {
    const { statement, pattern, policy, rank } = entry
    const { allows, actions } = statement
    if (!allows && this.#highestAllowedIn(policy) <= rank) return []
    let winner: Entry | undefined
    for (const client of clients) {
      const winners = actionsOf(actions).map((action) => this.#winnerOver(entry, client, action))
      const lost = new Set(actionsOf(actions).filter((_, at) => winners[at] !== undefined))
      if (allows)
        for (const [action, needed] of needs) if (lost.has(needed) && !isKept(pattern, action)) lost.add(action)
      if (!actionsOf(actions).every((action) => lost.has(action))) return []
      winner ??= winners.find((one) => one !== undefined)
    }
    if (winner === undefined) return []
    const { text, place } = winner.statement
    const where = place === undefined ? '' : ` (${place.source}${place.line === undefined ? '' : `:${place.line}`})`
    const hasPriorities = winner.policy === policy && policy === this.#context.ofFile
    const fix = hasPriorities ? 'narrow that rule, or give this one a higher priority' : 'narrow or remove that rule'
    return [
      `${pattern.text} is never ${allows ? 'allowed' : 'denied'} by this rule, because "${text}"${where} overrides it; ${fix}`,
    ]
  }

  /** A rule with the opposite effect that decides this action for all of these clients and topics. */
  #winnerOver(
    { statement: { allows }, pattern, policy, rank }: Entry,
    client: Client,
    action: Action,
  ): Entry | undefined {
    const levels = levelsFor(pattern, client)
    const outranks = (other: Entry): boolean => {
      if (other.policy === policy) return allows ? other.rank >= rank : other.rank > rank
      // A denial of another source wins, unless a rule of that source makes an exception to it.
      const isEverywhere = this.#context.ofListeners?.includes(other.policy) !== true
      return allows && isEverywhere && other.rank >= this.#highestAllowedIn(other.policy)
    }
    const wins = (other: Entry): boolean =>
      (other.statement.actions & Act[action]) !== 0 &&
      other.statement.filters === undefined &&
      other.statement.condition === undefined &&
      outranks(other) &&
      covers(levelsFor(other.pattern, client), levels)
    for (const key of this.#keysOf(client)) {
      const found = this.#index(!allows).find(key, levels, 'covers', wins)
      if (typeof found === 'object') return found
    }
    return undefined
  }

  /** The keys of the rules that apply to all of these clients. */
  #keysOf(client: Client): string[] {
    const groups = client.kind === 'user' ? this.#names.groupsOf(client.name) : []
    const others: Client[] = groups.map((name) => ({ kind: 'group', name }))
    return [client, ...others, ...(client === everybody ? [] : [everybody])].map(keyOf)
  }

  #highestAllowedIn(policy: Policy): number {
    return this.#highestAllowed.get(policy) ?? -Infinity
  }

  #index(allows: boolean): PatternIndex<Entry> {
    const known = this.#indexes.get(allows)
    if (known) return known
    const index = new PatternIndex<Entry>()
    for (const policy of this.#context.policies)
      for (const [statement, rank] of ranked(policy)) {
        if (statement.allows !== allows) continue
        const { who, patterns } = statement
        const keys = [
          ...clientsOf(who).map(keyOf),
          ...(allows ? [anyClient] : []),
          ...(who.clientIds ? [anyClientId] : []),
        ]
        for (const pattern of patterns) {
          const entry = { statement, pattern, policy, rank }
          for (const key of keys) index.add(key, pattern.levels, entry)
        }
      }
    this.#indexes.set(allows, index)
    return index
  }
}

/** Only a policy with one stage has priorities. In an acl_file, an earlier stage decides. */
function* ranked({ stages }: Policy): Generator<readonly [Statement, rank: number], void, void> {
  for (const [depth, stage] of stages.entries())
    for (let at = 0; at < stage.size; at++) {
      const statement = stage.statementAt(at)
      yield [statement, (statement.priority ?? 0) - depth]
    }
}

const everybody: Client = { kind: 'everybody', name: '' }

function clientsOf(who: Who): Client[] {
  if (namesEverybody(who)) return [everybody]
  const named = (kind: Client['kind'], names: readonly string[] = []): Client[] => names.map((name) => ({ kind, name }))
  return [
    ...named('anonymous', who.anonymous && ['']),
    ...named('user', who.users),
    ...named('group', who.groups),
    ...named('client id', who.clientIds),
  ]
}

function keyOf({ kind, name }: Client): string {
  return `${kind}:${name}`
}

function clientText({ kind, name }: Client): string {
  return kind === 'everybody' ? 'any client' : kind === 'anonymous' ? 'anonymous clients' : `${kind} ${name}`
}

/** With the placeholder replaced that the name of the client fills. */
function levelsFor({ levels, placeholders }: Pattern, { kind, name }: Client): TopicLevels {
  const placeholder = kind === 'user' ? '%u' : kind === 'client id' ? '%c' : undefined
  if (placeholder === undefined || placeholders.length === 0 || /[+#/]/.test(name)) return levels
  return levels.map((level) => level.split(placeholder).join(name))
}

function needsUserName({ text, placeholders }: Pattern): boolean {
  return placeholders.length > 0 && text.includes('%u')
}

function allowsAll({ actions, patterns }: Statement, action: Action, levels: TopicLevels): boolean {
  return (actions & Act[action]) !== 0 && patterns.some((pattern) => covers(pattern.levels, levels))
}

function isDestination({ levels: [first] }: Pattern): boolean {
  return first === '$queue' || first === '$stream'
}

/** Whether `action` stays useful when the action that it needs is denied on the same topics. */
function isKept(pattern: Pattern, action: Action): boolean {
  // The messages can still arrive by a wider filter, and those of a queue have other topics.
  return action === 'receive' || (action === 'subscribe' && isDestination(pattern))
}
