import { HashIndex, pairHash } from './hash-index.ts'
import { LevelTable } from './level-table.ts'
import type { HashKey } from './path.ts'
import { RecordPages } from './record-pages.ts'

// A node:   parent · level · children · the child "+" · the owner's fields
const parentField = 0
const levelField = 1
const childrenField = 2
const plusField = 3
export const firstOwnField = 4
export const rootNode = 1

/**
 * A trie of topic levels. Nodes are records, and edges with siblings are in one hash table, (parent, level) → node. So
 * a node with a million children needs as much memory as a million nodes with one child: 32 bytes per node, and 4 for
 * its hash slot. Most nodes have one child at most, which is found without the table.
 *
 *   root ─ "a" ─┬─ "+"       plus: node of "+", which is not counted in `children`
 *               └─ "b"       children of "a": -b
 *
 *   children field   0: none   -n: only node n, not in the table   n: n children, all in the table
 */
export class LevelTrie {
  readonly nodes: RecordPages
  readonly levels = new LevelTable()
  readonly #edges = new HashIndex()
  readonly #secret: number
  #size = 0

  /** @param ownFields number of 32-bit fields that the owner needs in each node */
  constructor(ownFields: number, key: HashKey) {
    this.#secret = key[0] ^ key[1]
    this.nodes = new RecordPages(firstOwnField + ownFields)
    this.nodes.allocate()
  }

  /** Number of nodes without the root. */
  get size(): number {
    return this.#size
  }

  get bytes(): number {
    return this.nodes.bytes + this.levels.bytes + this.#edges.bytes
  }

  /** The child "+" of `parent`; 0 when there is none. */
  plus(parent: number): number {
    return this.nodes.get(parent, plusField)
  }

  /** The child of `parent` for a level number, except "+"; 0 when there is none. */
  find(parent: number, level: number): number {
    const { nodes } = this
    const children = nodes.get(parent, childrenField)
    if (children === 0 || level === 0) return 0
    if (children < 0) return nodes.get(-children, levelField) === level ? -children : 0
    for (let id = this.#edges.first(pairHash(this.#secret, parent, level)); id !== 0; id = this.#edges.next())
      if (nodes.get(id, levelField) === level && nodes.get(id, parentField) === parent) return id
    return 0
  }

  /** Adds a child, which must not exist yet. */
  add(parent: number, level: number, isPlus: boolean): number {
    const { nodes } = this
    const node = nodes.allocate()
    nodes.set(node, parentField, parent)
    nodes.set(node, levelField, level)
    this.levels.hold(level)
    this.#size++
    if (isPlus) nodes.set(parent, plusField, node)
    else this.#addChild(parent, node)
    return node
  }

  /** Whether the node has a child other than "+". */
  hasLiteralChild(node: number): boolean {
    return this.nodes.get(node, childrenField) !== 0
  }

  /** Whether the node has no children. */
  isLeaf(node: number): boolean {
    return !this.hasLiteralChild(node) && this.nodes.get(node, plusField) === 0
  }

  /** Removes a node without children. Returns its parent. */
  remove(node: number): number {
    const { nodes } = this
    const parent = nodes.get(node, parentField)
    const children = nodes.get(parent, childrenField)
    if (nodes.get(parent, plusField) === node) nodes.set(parent, plusField, 0)
    else if (children < 0) nodes.set(parent, childrenField, 0)
    else {
      this.#edges.remove(this.#edgeHash(parent, node), node)
      nodes.set(parent, childrenField, children - 1)
    }
    this.levels.release(nodes.get(node, levelField))
    nodes.free(node)
    this.#size--
    return parent
  }

  #addChild(parent: number, node: number): void {
    const { nodes } = this
    const children = nodes.get(parent, childrenField)
    if (children === 0) return nodes.set(parent, childrenField, -node)
    if (children < 0) this.#addEdge(parent, -children)
    this.#addEdge(parent, node)
    nodes.set(parent, childrenField, Math.max(children, 1) + 1)
  }

  #addEdge(parent: number, node: number): void {
    this.#edges.insert(this.#edgeHash(parent, node), node)
  }

  /** The hash of the edge from `parent` to `node`. */
  #edgeHash(parent: number, node: number): number {
    return pairHash(this.#secret, parent, this.nodes.get(node, levelField))
  }
}
