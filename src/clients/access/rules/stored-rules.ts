import { BucketMap } from '../../../base/util/bucket-map.ts'
import type { Subject } from './placeholders.ts'
import { RuleTree } from './rule-tree.ts'
import {
  compileRules,
  type Policy,
  type Stage,
  type Statement,
  statementOf,
  type Who,
  withDeniedMessages,
} from './rules.ts'
import type { AccessChanges, Entries, StoredRule } from '../stored-access.ts'

/** With more rules, the tree is built as they arrive, so that the first check does not cause a pause. */
const maxUncompiled = 32

/** The rules that name one user, group or client id. */
interface NamedRules {
  /** By id. The statements exist while `tree` does. */
  readonly rules: Map<string, Statement | undefined>
  tree: RuleTree<Statement> | undefined
  /** Rules that have left empty branches in the tree. */
  removed: number
}

/**
 * The stored rules by the clients that they name. A change or a check touches only the trees of these names.
 *
 *   "u" + user · "g" + group · "c" + client id · everybody · anonymous  ─▶  ids of rules  ─▶  tree, built on first use
 */
export class StoredRuleIndex {
  readonly policy: Policy = policyOf((subject) => this.#treesOf(subject))
  readonly #stored: Entries<StoredRule>
  readonly #byName = new BucketMap<NamedRules>()

  constructor(stored: Entries<StoredRule>) {
    this.#stored = stored
    for (const [id, rule] of stored.entries()) this.replace(id, rule, undefined)
  }

  /** Call it after each change of the stored rules. */
  replace(id: string, rule: StoredRule | undefined, before: StoredRule | undefined): void {
    const emptied = before ? [...namesOf(before.who)].filter((name) => this.#remove(name, id)) : []
    for (const name of emptied) this.#byName.delete(name)
    for (const name of rule ? namesOf(rule.who) : []) {
      const named = this.#byName.get(name) ?? { rules: new Map(), tree: undefined, removed: 0 }
      this.#byName.set(name, named)
      named.rules.set(id, undefined)
      if (named.tree) this.#compile(named, id)
      else if (named.rules.size > maxUncompiled) this.#treeOf(named)
    }
  }

  /** The policies that these changes would give. */
  after(changes: NonNullable<AccessChanges['rules']>): Policy[] {
    const changed = [...new Map(changes)]
    const replaced = new Set(changed.map(([id]) => placeOf(id).source))
    const isKept = ({ place }: Statement): boolean => !replaced.has(place!.source)
    const added = changed.flatMap(([id, rule]) => (rule ? [{ ...withDeniedMessages(rule), place: placeOf(id) }] : []))
    return [policyOf((subject) => this.#treesOf(subject), isKept), compileRules(added)]
  }

  /** @returns whether the name has no more rules */
  #remove(name: string, id: string): boolean {
    const named = this.#byName.get(name)!
    const statement = named.rules.get(id)
    named.rules.delete(id)
    for (const pattern of statement?.patterns ?? []) named.tree?.remove(pattern, statement!)
    if (++named.removed > 8 * named.rules.size + maxUncompiled) named.tree = undefined
    return named.rules.size === 0
  }

  #treesOf({ user, groups, clientId }: Subject): RuleTree<Statement>[] {
    if (this.#byName.size === 0) return []
    const trees: RuleTree<Statement>[] = []
    for (const name of [
      'everybody',
      user ? `u${user}` : 'anonymous',
      `c${clientId}`,
      ...groups.map((one) => `g${one}`),
    ]) {
      const named = this.#byName.get(name)
      if (named) trees.push(this.#treeOf(named))
    }
    return trees
  }

  #treeOf(named: NamedRules): RuleTree<Statement> {
    if (named.tree) return named.tree
    named.tree = new RuleTree()
    named.removed = 0
    for (const id of named.rules.keys()) this.#compile(named, id)
    return named.tree
  }

  #compile({ rules, tree }: NamedRules, id: string): void {
    const statement = { ...statementOf({ ...withDeniedMessages(this.#stored.get(id)!), place: placeOf(id) }), id }
    rules.set(id, statement)
    for (const pattern of statement.patterns) tree!.add(pattern, statement)
  }
}

function placeOf(id: string): { readonly source: string } {
  return { source: `stored rule ${id}` }
}

function namesOf({ everybody, anonymous, users = [], groups = [], clientIds = [] }: Who): Set<string> {
  if (everybody) return new Set(['everybody'])
  return new Set([
    ...(anonymous ? ['anonymous'] : []),
    ...users.map((name) => `u${name}`),
    ...groups.map((name) => `g${name}`),
    ...clientIds.map((name) => `c${name}`),
  ])
}

/** Its stage lists no statements: stored rules are listed from the store. */
function policyOf(treesOf: (subject: Subject) => RuleTree<Statement>[], isKept?: (rule: Statement) => boolean): Policy {
  const search =
    (how: 'covering' | 'overlapping'): Stage['covering'] =>
    (requested, subject) => {
      const found: Statement[] = []
      for (const tree of treesOf(subject)) tree[how](requested, subject, found)
      return isKept ? found.filter(isKept) : found
    }
  const statements: Statement[] = []
  const stage: Stage = {
    statements,
    size: 0,
    statementAt: (index) => statements[index]!,
    withPlaceholders: statements,
    covering: search('covering'),
    overlapping: search('overlapping'),
    inOrder(found) {
      const byPlace = new Map(found.map((statement) => [statement.place!.source, statement]))
      return [...byPlace.keys()].sort().map((source) => byPlace.get(source)!)
    },
  }
  return { stages: [stage], always: 0, isStored: true }
}
