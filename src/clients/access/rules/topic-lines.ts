import { HashIndex, pairHash } from '../../../routing/hash-index.ts'
import { RecordPages } from '../../../routing/record-pages.ts'
import { fnv } from '../../../base/util/hash.ts'
import { PackedTexts } from '../packed-texts.ts'
import { levelsOf, type Pattern, type Subject } from './placeholders.ts'
import { type RequestedTopic, type RuleBranch, RuleSearch } from './rule-tree.ts'
import type { RulePlace, Stage, Statement, Who } from './rules.ts'

/** A `topic` line of an acl_file. */
interface TopicLine {
  /** Empty for anonymous clients. */
  readonly user: string
  readonly allows: boolean
  readonly actions: number
  readonly topic: string
  /** The whole line. It ends with the topic. */
  readonly text: string
  readonly number: number
}

// Fields of the records. `ends` and `opens` begin lists of lines, which `next` continues.
const Node = { parent: 0, child: 1, sibling: 2, any: 3, ends: 4, opens: 5 } as const
const Line = { next: 0, user: 1, allows: 2, actions: 3, topicLength: 4, number: 5 } as const

/**
 * The `topic` lines of an acl_file, as a tree for each user in typed arrays. A file can have a million of them. With
 * objects for each line, garbage collections would delay all clients while it is read.
 *
 *   root ─┬─ "ann" ─ "plant" ─ "+" {ends: line 4}        user ann, topic plant/+
 *         └─ "" ──── "public" {opens: line 1}            topic public/#
 */
export class TopicLines implements Stage {
  readonly withPlaceholders: readonly Statement[] = []
  readonly #tables: LineTables
  readonly #root: number
  size = 0

  /** @param source the name of the file */
  constructor(source: string) {
    this.#tables = new LineTables(source)
    this.#root = this.#tables.addNode('')
  }

  get statements(): readonly Statement[] {
    return Array.from({ length: this.size }, (_, at) => this.statementAt(at))
  }

  statementAt(index: number): Statement {
    return new LineView(this.#tables, index + 1)
  }

  add({ user, allows, actions, topic, text, number }: TopicLine): void {
    const tables = this.#tables
    const { nodes, lines } = tables
    const owner = tables.ensureChild(this.#root, user)
    let node = owner
    let list: number = Node.ends
    for (const level of levelsOf(topic))
      if (level === '#') list = Node.opens
      else node = level === '+' ? tables.ensureAny(node) : tables.ensureChild(node, level)
    const line = lines.allocate()
    tables.texts.add(text)
    lines.set(line, Line.next, nodes.get(node, list))
    lines.set(line, Line.user, owner)
    lines.set(line, Line.allows, Number(allows))
    lines.set(line, Line.actions, actions)
    lines.set(line, Line.topicLength, topic.length)
    lines.set(line, Line.number, number)
    nodes.set(node, list, line)
    this.size++
  }

  covering(requested: RequestedTopic, subject: Subject): Statement[] {
    const found: Statement[] = []
    this.#searchFor(subject)?.covering(requested, subject, found)
    return found
  }

  overlapping(requested: RequestedTopic, subject: Subject): Statement[] {
    const found: Statement[] = []
    this.#searchFor(subject)?.overlapping(requested, subject, found)
    return found
  }

  inOrder(found: readonly Statement[]): Statement[] {
    return [...found].sort((a, b) => a.place!.line! - b.place!.line!)
  }

  #searchFor({ user = '' }: Subject): RuleSearch<Statement> | undefined {
    const node = this.#tables.child(this.#root, user)
    return node === 0 ? undefined : new RuleSearch(new NodeView(this.#tables, node))
  }
}

/** Invariant: a node has the number of its word, and a line that of its text. 0 stands for none. */
class LineTables {
  readonly nodes = new RecordPages(Object.keys(Node).length)
  readonly words = new PackedTexts()
  readonly lines = new RecordPages(Object.keys(Line).length)
  readonly texts = new PackedTexts()
  /** (parent, word) → node */
  readonly #children = new HashIndex()

  constructor(readonly source: string) {}

  addNode(word: string): number {
    this.words.add(word)
    return this.nodes.allocate()
  }

  child(parent: number, word: string): number {
    // The first child is not in the index: most nodes have no other.
    const first = this.nodes.get(parent, Node.child)
    if (first === 0 || this.words.get(first) === word) return first
    for (let node = this.#children.first(hashOf(parent, word)); node !== 0; node = this.#children.next())
      if (this.nodes.get(node, Node.parent) === parent && this.words.get(node) === word) return node
    return 0
  }

  ensureChild(parent: number, word: string): number {
    const known = this.child(parent, word)
    if (known !== 0) return known
    const { nodes } = this
    const node = this.addNode(word)
    const first = nodes.get(parent, Node.child)
    nodes.set(node, Node.parent, parent)
    if (first === 0) nodes.set(parent, Node.child, node)
    else {
      nodes.set(node, Node.sibling, nodes.get(first, Node.sibling))
      nodes.set(first, Node.sibling, node)
      this.#children.insert(hashOf(parent, word), node)
    }
    return node
  }

  ensureAny(parent: number): number {
    if (this.nodes.get(parent, Node.any) === 0) this.nodes.set(parent, Node.any, this.addNode('+'))
    return this.nodes.get(parent, Node.any)
  }
}

/** Needs no secret, because clients cannot add words. */
function hashOf(parent: number, word: string): number {
  return pairHash(0, parent, fnv(word))
}

/** A node, for the time of one search. */
class NodeView implements RuleBranch<Statement> {
  readonly placeholders = undefined
  readonly #tables: LineTables
  readonly #node: number

  constructor(tables: LineTables, node: number) {
    this.#tables = tables
    this.#node = node
  }

  get ends(): Statement[] | undefined {
    return this.#statements(Node.ends)
  }

  get opens(): Statement[] | undefined {
    return this.#statements(Node.opens)
  }

  get any(): NodeView | undefined {
    return this.#view(this.#tables.nodes.get(this.#node, Node.any))
  }

  below(word: string): NodeView | undefined {
    return this.#view(this.#tables.child(this.#node, word))
  }

  eachWord(visit: (word: string, below: NodeView) => void): void {
    const { nodes, words } = this.#tables
    for (let node = nodes.get(this.#node, Node.child); node !== 0; node = nodes.get(node, Node.sibling))
      visit(words.get(node), new NodeView(this.#tables, node))
  }

  #view(node: number): NodeView | undefined {
    return node === 0 ? undefined : new NodeView(this.#tables, node)
  }

  #statements(list: number): Statement[] | undefined {
    const { nodes, lines } = this.#tables
    let found: Statement[] | undefined
    for (let line = nodes.get(this.#node, list); line !== 0; line = lines.get(line, Line.next))
      (found ??= []).push(new LineView(this.#tables, line))
    return found
  }
}

/** A line as a statement. Only explanations and lists use the getters. */
class LineView implements Statement {
  readonly allows: boolean
  readonly actions: number
  readonly #tables: LineTables
  readonly #line: number

  constructor(tables: LineTables, line: number) {
    this.#tables = tables
    this.#line = line
    this.allows = this.#field(Line.allows) === 1
    this.actions = this.#field(Line.actions)
  }

  get patterns(): readonly Pattern[] {
    const text = this.#tables.texts.get(this.#line).slice(-this.#field(Line.topicLength))
    return [{ text, levels: levelsOf(text), placeholders: [], denies: !this.allows }]
  }

  get who(): Who {
    const user = this.#tables.words.get(this.#field(Line.user))
    return user === '' ? { anonymous: true } : { users: [user] }
  }

  get text(): string {
    const { users } = this.who
    return `${this.#tables.texts.get(this.#line)}, for ${users ? `user ${users[0]!}` : 'anonymous clients'}`
  }

  get place(): RulePlace {
    return { source: this.#tables.source, line: this.#field(Line.number) }
  }

  #field(field: number): number {
    return this.#tables.lines.get(this.#line, field)
  }
}
