import { Act, type Action, compileRules, refinementsOf, type Rule } from '../../../clients/access/rules/rules.ts'
import type { RulePage } from '../../../admin/api/access.ts'
import { api, type ApiCall, pagesOf } from '../../../admin/api/index.ts'
import type { Config } from '../../../node/config/config.ts'
import { reviewContextOf, type StoredEntries } from '../../../node/config/rule-review/context.ts'
import { type ReviewContext, RuleReview } from '../../../node/config/rule-review/review.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { ImportFolder } from '../../../base/platform/files/import-files.ts'
import { AdminClient } from '../../support/admin/client.ts'
import { type Io, warn } from '../../support/io.ts'
import { defaultsFrom } from '../config/location.ts'
import { loadAsStart } from '../config/load.ts'

// Gathers what a review of rules needs from files and from a running broker.

type ListedRule = Pick<
  RulePage['items'][number],
  'id' | 'number' | 'effect' | 'source' | 'line' | 'priority' | 'filters'
> & {
  readonly clients: object
  readonly actions: readonly string[]
  readonly topics: readonly string[]
}

/** A warning is not worth a long wait. */
const limitMs = 3000
const pageSize = 1000
const maxItems = 20_000

const unread: StoredEntries = { users: [], rules: [], isComplete: false }

/** The stored users and rules of the broker with this configuration, as far as they can be read while it runs. */
export async function storedEntriesOf(config: Config, env: Io['env']): Promise<StoredEntries> {
  const { file, data, cluster, permissions, auth, listenerAuth } = config
  const hasRules = permissions !== undefined || [auth, ...(listenerAuth?.values() ?? [])].some((one) => one?.acl)
  if (file === undefined || !hasRules) return unread
  try {
    // The data directory is named, so that no context leads to another broker.
    const call = (await AdminClient.of({ ...defaultsFrom(file.name, {}, env), data }, env)).within(limitMs)
    const [users, rules] = await Promise.all([usersIn(call, true), rulesIn(call, true)])
    return { users: users.items, rules: rules.items.map(ruleOf), isComplete: users.isComplete }
  } catch {
    // The broker does not run, or its token is not readable.
    return { ...unread, isComplete: cluster === undefined && attempt(() => new ImportFolder(data).hasStore) === false }
  }
}

/** Reads the users and stored rules once. @returns the context for any rules that the configuration file could have */
export async function fileContextOf(
  source: string,
  data: string | undefined,
  { env }: Io,
): Promise<(rules: readonly Rule[]) => ReviewContext> {
  // The files that it names may not exist yet.
  const config = attempt(() => loadAsStart({ config: source, data }, env))
  const stored = config ? await storedEntriesOf(config, env) : unread
  return (rules) => {
    const placed = rules.map((rule, at) => ({ ...rule, place: { source: `rule ${at + 1}` } }))
    return reviewContextOf({ listeners: [], auth: undefined, ...config, permissions: placed }, stored)
  }
}

/** Warns of the mistakes in a rule that a running broker is about to store. @param replaces the id of a stored rule */
export async function warnOfStoredRule(rule: Rule, replaces: string | undefined, call: ApiCall, io: Io): Promise<void> {
  const [users, listed] = await Promise.all([usersIn(call, false), rulesIn(call, false)])
  const rules = listed.items
  const stored = rules.filter(({ id }) => id !== undefined && id !== replaces)
  const inFile = rules.filter(({ number }) => number !== null)
  const lines = rules.filter(({ id, number }) => id === undefined && number === null)
  const acl = { ...compileRules(lines.map(ruleOf)), always: lines.length > 0 ? Act.subscribe | Act.shared : 0 }
  const isOpenBy = (...methods: string[]): boolean => methods.some((method) => users.methods.includes(method))
  const hasClaims = isOpenBy('jwt', 'http', 'sql')
  const known = users.isComplete ? 'all' : 'open'
  const context: ReviewContext = {
    policies: [compileRules([rule, ...stored.map(ruleOf)]), compileRules(inFile.map(ruleOf)), acl],
    // The list does not say which lines take precedence.
    ofListeners: [acl],
    hasOtherRules: hasClaims || !listed.isComplete,
    users: users.items,
    userCoverage: hasClaims || isOpenBy('certificate', 'psk') ? 'open' : known,
    groupCoverage: hasClaims || users.hasCertificateGroups ? 'open' : known,
  }
  warnOfRule(context, 0, io)
}

/** Warns of the mistakes in one rule. @param index of the rule in the first policy */
export function warnOfRule(context: ReviewContext, index: number, io: Io): void {
  const review = new RuleReview(context)
  for (const policy of context.policies.slice(0, 1))
    for (const [, , [key, message]] of review.mistakesIn(policy, (_, at) => at === index))
      warn(io, `${key}: ${message}`)
}

async function usersIn(call: ApiCall, stored: boolean) {
  let methods: readonly string[] = []
  let hasCertificateGroups = false
  const { items, isComplete } = await firstItems(async (cursor) => {
    const page = await call(api.access.users, { limit: pageSize, cursor, stored })
    methods = page.methods
    hasCertificateGroups = page.hasCertificateGroups === true
    return page
  })
  return { items: items.map(({ name, groups }) => [name, groups] as const), isComplete, methods, hasCertificateGroups }
}

function rulesIn(call: ApiCall, stored: boolean): Promise<{ items: ListedRule[]; isComplete: boolean }> {
  return firstItems<ListedRule>((cursor) => call(api.access.rules, { limit: pageSize, cursor, stored }))
}

async function firstItems<Item>(
  read: (cursor?: string) => Promise<{ items: readonly Item[]; next?: string }>,
): Promise<{ items: Item[]; isComplete: boolean }> {
  const items: Item[] = []
  for await (const page of pagesOf(read)) {
    items.push(...page.items)
    if (page.next !== undefined && items.length >= maxItems) return { items, isComplete: false }
  }
  return { items, isComplete: true }
}

function ruleOf({ id, effect, clients, actions, topics, source, line, priority, filters }: ListedRule): Rule {
  return {
    effect,
    who: clients,
    actions: actions as readonly Action[],
    topics,
    place: id === undefined ? { source: `${source}:${line}` } : { source: `stored rule ${id}` },
    ...refinementsOf({ priority, filters }),
  }
}
