import { expect, test } from 'vitest'
import type * as Comparison from './permission-comparison.ts'
import { type Mutant, importWithMutant } from '../support/mutant.ts'

// Mutation tests of the permissions: each bug changes one line in a copy of the sources, and the comparison with the model must fail.

const mutants: readonly Mutant[] = [
  ['allow overrides deny', 'access/rules.ts', 'verdicts & ~(verdicts >> 8) & everyAction', 'verdicts & everyAction'],
  [
    'only the first matching rule counts',
    'access/rules.ts',
    'else no |= actions & open',
    'else no |= actions & open & ~yes',
  ],
  [
    'a user name or client id can act as a wildcard',
    'access/placeholders.ts',
    ' || code === 0x23 || code === 0x2b || code === 0x2f) return false',
    ') return false',
  ],
  [
    'a deny rule does not apply to a name with a slash',
    'access/placeholders.ts',
    'denies ? isInTopics : isPlain',
    'isPlain',
  ],
  ['an empty name matches a placeholder', 'access/placeholders.ts', "  return value !== ''", '  return true'],
  [
    'a placeholder in a client id is replaced too',
    'access/placeholders.ts',
    "level === '%c' ? clientId :",
    "level === '%c' ? clientId.replace('%u', user) :",
  ],
  [
    'a user name that begins with "$" gives access to "$" topics',
    'access/placeholders.ts',
    "!denies && at === 0 && filled.startsWith('$') && !level.startsWith('$') ? undefined : filled",
    'filled',
  ],
  [
    'an empty user name counts as a user',
    'access/rules.ts',
    "  return user === undefined || user === ''",
    '  return user === undefined',
  ],
  [
    'only the first group of a client counts',
    'access/rules.ts',
    'of subject.groups) this',
    'of subject.groups.slice(0, 1)) this',
  ],
  ['only the last rule of a user applies', 'access/rules.ts', 'joined(byName.get(name), tree)', '[tree]'],
  ['"#" matches "$SYS"', 'access/rule-tree.ts', 'if (matchesWildcard && at <= minLevels)', 'if (at <= minLevels)'],
  [
    '"+" covers "$SYS"',
    'access/rule-tree.ts',
    'if (matchesWildcard && branch.any) this.#cover',
    'if (branch.any) this.#cover',
  ],
  ['"a/#" does not match "a"', 'access/rule-tree.ts', 'at <= minLevels) add', 'at < minLevels) add'],
  [
    'a rule that only overlaps a filter allows the subscription',
    'access/rules.ts',
    'tree.covering(requested, subject, found)',
    'tree.overlapping(requested, subject, found)',
  ],
  ['"a/+" covers "a/#"', 'access/rule-tree.ts', 'if (!open && at === fixed)', 'if (at === minLevels)'],
  ['"a" covers "a/b"', 'access/rule-tree.ts', 'if (!open && at === fixed)', 'if (!open)'],
  [
    'a placeholder is compared as text',
    'access/rule-tree.ts',
    'placeholders.includes(at) ?',
    'placeholders.includes(-1) ?',
  ],
  ['rules for different users are merged', 'access/rules.ts', 'JSON.stringify(statement.who)', "''"],
  [
    'the cache is not dropped on reload',
    'access/permissions.ts',
    '    this.#generation++',
    '    this.#generation += 0',
  ],
  [
    'decisions of all clients share one cache key',
    'access/permissions.ts',
    '    return ++this.#numbers',
    '    return (this.#numbers ||= 1)',
  ],
  [
    'the cache returns the decision for another topic',
    'access/decisions.ts',
    'this.#topics[at] === number && this.',
    'this.',
  ],
  [
    'the cache returns the decision for another client',
    'access/decisions.ts',
    ' && this.#clients[at + 1] === client',
    '',
  ],
  [
    'the permission to retain is not checked',
    'access/permissions.ts',
    '(topic) : known) & actions) === actions',
    '(topic) : known) & actions & ~Act.retain) === (actions & ~Act.retain)',
  ],
  [
    'one allowed action of several is enough',
    'access/permissions.ts',
    '(topic) : known) & actions) === actions',
    '(topic) : known) & actions) !== 0',
  ],
  [
    'the permission for shared subscriptions is not checked',
    'access/permissions.ts',
    ' | (shared ? Act.shared : 0)',
    ' | (shared ? 0 : 0)',
  ],
  [
    'a token with permissions allows everything when there are no other rules',
    'access/permissions.ts',
    'this.#own.length === 0 ? policies',
    'policies.length === 0 ? policies',
  ],
  [
    'deliveries are not checked although a part of the filter is denied',
    'access/permissions.ts',
    'stage.overlapping(requested, this.#subject).some(deniesReceiving)',
    'stage.covering(requested, this.#subject).some(deniesReceiving)',
  ],
  [
    'deny rules that begin with a wildcard are ignored for subscriptions',
    'access/rule-tree.ts',
    'if (matchesWildcard && branch.any) this.#overlap(',
    'if (at > 0 && branch.any) this.#overlap(',
  ],
]

/** Enough to detect each bug. */
const cases = 400_000

const comparisonWith = (mutant: Mutant): Promise<typeof Comparison> =>
  importWithMutant('access/permission-comparison.ts', mutant)

test('a copy without a bug passes', async () => {
  const line = '    this.#generation++'
  expect((await comparisonWith(['none', 'access/permissions.ts', line, line])).compare(1, cases)).toBeUndefined()
})

for (const mutant of mutants)
  test(`detects: ${mutant[0]}`, async () => {
    expect((await comparisonWith(mutant)).compare(1, cases)).toBeDefined()
  })
