import { ConfigError, type Problem } from '../../../../node/config/problem.ts'
import { hasPlaceholder, levelsOf } from '../../../../clients/access/rules/placeholders.ts'
import { Act, actionsOf, everyAction, refinementsOf, type Rule } from '../../../../clients/access/rules/rules.ts'
import { escapeControls } from '../../../support/text.ts'
import { entriesOf, type Entry, type EntryTopic, subscribing } from './entries.ts'
import { parseTerms, type Position, TermError } from './terms.ts'

// Converts the acl.conf of EMQX to `permissions`. In EMQX the first match decides. Here the highest priority does, and among
// equal ones a denial, so the priority falls wherever a denial follows a rule that allows:
//
//   deny  allow  allow │ deny  allow │ deny
//   priority 0         │ -1          │ -2

export interface ImportedAcl {
  readonly permissions: readonly Rule[]
  /** Where the result allows less than the file. */
  readonly warnings: readonly string[]
}

const maxCharacters = 4_000_000
const maxTopics = 100_000

/** No line of JSON begins with a comment or with a tuple. */
export function isEmqxAcl(source: string, text: string): boolean {
  return /^[ \t]*(%|\{\s*'?[a-z]+'?\s*,)/m.test(text) || (/\.conf$/i.test(source) && !/^\s*\{\s*"/.test(text))
}

/** @throws ConfigError */
export function importAcl(source: string, text: string): ImportedAcl {
  const problem = ({ line, column }: Position, message: string): Problem => ({
    source,
    line,
    column,
    message: escapeControls(message),
  })
  const problems: Problem[] = []
  const warnings: string[] = []
  try {
    const start = { line: 1, column: 1 }
    if (text.length > maxCharacters) throw new TermError(start, 'the file has more than 4 million characters')
    const entries = entriesOf(parseTerms(text))
    if (entries.length === 0) throw new TermError(start, 'the file has no rules')
    const warn = ({ line }: Position, message: string): void => void warnings.push(`${source}:${line}: ${message}`)
    const reachable = reachableOf(entries, warn)
    const expressed = expressible(reachable, warn, (at, message) => problems.push(problem(at, message)))
    if (problems.length === 0) return { permissions: rulesOf(expressed), warnings }
  } catch (error) {
    if (!(error instanceof TermError)) throw error
    problems.push(problem(error.at, error.message))
  }
  throw new ConfigError(problems)
}

type Report = (at: Position, message: string) => void

/** A final `{deny, all}` is the default here. As a rule, it would also override stored rules and those of a database. */
function reachableOf(entries: readonly Entry[], warn: Report): readonly Entry[] {
  const last = entries.findIndex(
    ({ effect, clients, actions, topics, unsupported }) =>
      clients[0]?.everybody &&
      actions === everyAction &&
      !unsupported &&
      (topics === 'all' || (effect === 'deny' && topics.some(isEverything))),
  )
  if (last < 0) {
    warn(
      entries.at(-1)!.at,
      'godwit denies whatever no rule matches, as EMQX 6 does by default. EMQX 4 and 5 allow it unless no_match (acl_nomatch in 4.x) is deny. ' +
        'End the file with {allow, all}. or {deny, all}. to choose',
    )
    return entries
  }
  const next = entries[last + 1]
  if (next) warn(next.at, `skipped with all later rules: line ${entries[last]!.at.line} matches everything first`)
  return entries.slice(0, entries[last]!.effect === 'deny' ? last : last + 1)
}

function isEverything({ filter, isExact, unsupported }: EntryTopic): boolean {
  return filter === '#' && !isExact && !unsupported
}

/** An entry with only the topics that can be expressed. */
type Expressed = Omit<Entry, 'topics'> & { readonly topics: readonly EntryTopic[] }

/** Leaves out what cannot be expressed. That widens access only if it denies something that a later rule allows. */
function expressible(entries: readonly Entry[], warn: Report, reject: Report): Expressed[] {
  const named = entries.flatMap(({ topics }) => (topics === 'all' ? [] : topics.flatMap(rootOf)))
  const everything = ['#', ...new Set(['$SYS', ...named].map((root) => `${root}/#`))].map((filter) => ({ filter }))
  let count = 0
  const all = entries.map((entry): Expressed => {
    const topics = entry.topics === 'all' ? everything : entry.topics
    // A denial may be repeated for each "$" root.
    count += topics.length * entry.clients.length * (entry.effect === 'deny' ? everything.length - 1 : 1)
    if (count > maxTopics) throw new TermError(entry.at, `the rules up to here need more than ${maxTopics} topics`)
    return { ...entry, topics }
  })
  const kept = all.map((entry) => ({
    ...entry,
    topics: entry.unsupported ? [] : entry.topics.filter(({ unsupported }) => !unsupported),
  }))
  let rejected = 0
  for (const [index, { at, effect, actions, topics, unsupported, favoursRetained }] of all.entries()) {
    const laterAllowing = (bits: number, filters: readonly string[]): Expressed | undefined => {
      if (effect === 'allow') return undefined
      const overlaps = ({ filter }: EntryTopic): boolean => filters.some((other) => mayOverlap(filter, other))
      return kept.find(
        (one, place) => place > index && one.effect === 'allow' && one.actions & bits && one.topics.some(overlaps),
      )
    }
    const parts = unsupported
      ? [{ why: unsupported, what: 'rule', topics }]
      : topics.flatMap((topic) =>
          topic.unsupported ? [{ why: topic.unsupported, what: 'topic', topics: [topic] }] : [],
        )
    for (const { why, what, topics: lost } of parts) {
      const later = laterAllowing(
        actions,
        lost.map(({ filter }) => filter),
      )
      if (!later) warn(at, `this ${what} is skipped, which grants no access: ${why}`)
      else reject(at, `cannot import this deny rule, and line ${later.at.line} could allow what it denies: ${why}`)
      if (later && ++rejected === 20) return []
    }
    for (const opened of kept[index]!.topics.flatMap(({ filter, isExact }) => (isExact ? [] : openedFilter(filter))))
      if (!isFixed(opened) && actions & Act.subscribe && laterAllowing(Act.subscribe, [opened]))
        warn(at, `all wildcard subscriptions within ${opened} are denied; EMQX denies only some of them`)
    if (favoursRetained && !unsupported)
      warn(at, 'a client may publish a retained message only where it may also publish other messages')
  }
  return kept
}

function rootOf({ filter }: EntryTopic): string[] {
  return filter.startsWith('$') ? [levelsOf(filter)[0]!] : []
}

/** Errs towards true: a wildcard also matches "$", and a placeholder matches any number of levels. */
function mayOverlap(one: string, other: string): boolean {
  const [a, b] = [levelsOf(one), levelsOf(other)]
  for (let at = 0; at < Math.max(a.length, b.length); at++) {
    const pair = [a[at], b[at]]
    if (pair.some((level) => level === '#' || hasPlaceholder(level ?? ''))) return true
    if (pair.includes(undefined) || (a[at] !== b[at] && !pair.includes('+'))) return false
  }
  return true
}

function rulesOf(entries: readonly Expressed[]): Rule[] {
  // The index of the last rule that allows each "$" root.
  const lastAllowed = new Map<string, number>()
  for (const [index, { effect, topics }] of entries.entries())
    if (effect === 'allow') for (const root of topics.flatMap(rootOf)) lastAllowed.set(root, index)
  const rules: Rule[] = []
  let priority = 0
  for (const [index, entry] of entries.entries()) {
    const { effect, clients } = entry
    const roots = effect === 'deny' ? [...lastAllowed].filter(([, last]) => last > index).map(([root]) => root) : []
    for (const { actions, topics, filters } of partsOf(entry, roots))
      for (const who of actions === 0 || topics.length === 0 ? [] : clients) {
        if (effect === 'deny' && rules.at(-1)?.effect === 'allow') priority--
        const refinements = refinementsOf({ priority, filters })
        rules.push({ effect, who, actions: actionsOf(actions), topics: [...new Set(topics)], ...refinements })
      }
  }
  if (rules.length > 0) return rules
  // Without any rule, everything would be allowed. The priority lets later rules of the file grant access.
  return [{ effect: 'deny', who: { everybody: true }, actions: actionsOf(everyAction), topics: ['#'], priority: -1 }]
}

/** @param roots first levels with "$" that a leading wildcard must match too, as it does in most releases of EMQX */
function partsOf(
  { effect, actions, topics }: Expressed,
  roots: readonly string[],
): { actions: number; topics: string[]; filters?: Rule['filters'] }[] {
  const exact = topics.filter(({ isExact }) => isExact).map(({ filter }) => filter)
  const written = topics.filter(({ isExact }) => !isExact).map(({ filter }) => filter)
  const reserved = written
    .filter((filter) => /^[+#]/.test(filter))
    .flatMap((filter) => roots.map((root) => (filter === '#' ? `${root}/#` : root + filter.slice(1))))
  const plain = [...written, ...reserved]
  const wider = effect === 'deny' ? plain.flatMap(openedFilter) : []
  const filtering = actions & subscribing & ~Act.receive
  return [
    { actions, topics: plain },
    { actions: filtering, topics: [...exact, ...wider.filter(isFixed)], filters: 'exact' },
    { actions: filtering, topics: wider.filter((filter) => !isFixed(filter)), filters: 'wildcard' },
    // If an exact filter is denied, other filters may still deliver its messages.
    { actions: effect === 'allow' ? actions & Act.receive : 0, topics: exact },
  ]
}

/** In EMQX, "+" also matches the "#" of a subscription, so a denial of a/+ or a/+/# denies the filter a/#. */
function openedFilter(filter: string): string[] {
  const opened = filter.replace(/\+(\/#)?$/, '#')
  return opened === filter ? [] : [opened]
}

/** Whether `filters: exact` can name all subscriptions that this result of `openedFilter` stands for. */
function isFixed(filter: string): boolean {
  return !filter.includes('+') && !hasPlaceholder(filter)
}
