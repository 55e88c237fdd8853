import { HashIndex, pairHash } from './hash-index.ts'
import { LevelTable } from './level-table.ts'
import type { HashKey } from './path.ts'
import { RecordPages } from './record-pages.ts'

// A node:   parent · level · children · the child "+" · next sibling · the owner's fields
const parentField = 0
const levelField = 1
const childrenField = 2
const plusField = 3
const siblingField = 4
export const firstOwnField = 5
export const rootNode = 1

// The fields of a level:   its positions in filters, as bits · a node with this level whose edge is not in the hash table
const positionsField = 0
const nodeField = 1

/** So many children are found faster in a list than in a large hash table. */
const maxListedChildren = 8

/**
 * A trie of topic levels, whose nodes are records. Most nodes have few children, which form a list. The children of
 * other nodes are indexed: a level refers to one such node, which is enough for the id of a device, and further ones are in
 * one hash table, (parent, level) → node.
 *
 *   root ─ "a" ─┬─ "+"       plus: node of "+", which is not counted in `children`
 *               ├─ "b"       children of "a": -b
 *               └─ "c"       next sibling of "b": c
 *
 *   children field   0: none   -n: a list that begins with node n   n: n children, all indexed
 */
export class LevelTrie {
  readonly nodes: RecordPages
  readonly levels = new LevelTable(2)
  readonly #edges = new HashIndex()
  readonly #secret: number
  /** Number of nodes without the root. */
  size = 0

  /** @param ownFields number of 32-bit fields that the owner needs in each node */
  constructor(ownFields: number, key: HashKey) {
    this.#secret = key[0] ^ key[1]
    this.nodes = new RecordPages(firstOwnField + ownFields)
    this.nodes.allocate()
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
    if (children < 0) {
      let child = -children
      while (child !== 0 && nodes.get(child, levelField) !== level) child = nodes.get(child, siblingField)
      return child
    }
    const ofLevel = this.levels.get(level, nodeField)
    if (ofLevel !== 0 && nodes.get(ofLevel, parentField) === parent) return ofLevel
    for (let id = this.#edges.first(pairHash(this.#secret, parent, level)); id !== 0; id = this.#edges.next())
      if (nodes.get(id, levelField) === level && nodes.get(id, parentField) === parent) return id
    return 0
  }

  /** Adds a child, which must not exist yet. @param at position of the level in its filter */
  add(parent: number, level: number, at: number, isPlus: boolean): number {
    const { nodes } = this
    const node = nodes.allocate()
    nodes.set(node, parentField, parent)
    nodes.set(node, levelField, level)
    this.levels.hold(level)
    this.levels.set(level, positionsField, this.levels.get(level, positionsField) | positionBit(at))
    this.size++
    if (isPlus) nodes.set(parent, plusField, node)
    else this.#addChild(parent, node)
    return node
  }

  /** False: no filter has the level at position `at`. A position is forgotten only when the level is freed. */
  mayBeAt(level: number, at: number): boolean {
    return (this.levels.get(level, positionsField) & positionBit(at)) !== 0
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
    else if (children < 0) this.#unlist(parent, node)
    else {
      this.#removeEdge(parent, node)
      nodes.set(parent, childrenField, children - 1)
    }
    this.levels.release(nodes.get(node, levelField))
    nodes.free(node)
    this.size--
    return parent
  }

  #addChild(parent: number, node: number): void {
    const { nodes } = this
    const children = nodes.get(parent, childrenField)
    if (children > 0) {
      this.#addEdge(parent, node)
      return nodes.set(parent, childrenField, children + 1)
    }
    nodes.set(node, siblingField, Math.abs(children))
    let count = 0
    for (let child = node; child !== 0; child = nodes.get(child, siblingField)) count++
    if (count <= maxListedChildren) return nodes.set(parent, childrenField, -node)
    for (let child = node; child !== 0; child = nodes.get(child, siblingField)) this.#addEdge(parent, child)
    nodes.set(parent, childrenField, count)
  }

  #unlist(parent: number, node: number): void {
    const { nodes } = this
    const following = nodes.get(node, siblingField)
    let child = -nodes.get(parent, childrenField)
    if (child === node) return nodes.set(parent, childrenField, 0 - following)
    while (nodes.get(child, siblingField) !== node) child = nodes.get(child, siblingField)
    nodes.set(child, siblingField, following)
  }

  #addEdge(parent: number, node: number): void {
    const level = this.nodes.get(node, levelField)
    if (this.levels.get(level, nodeField) === 0) this.levels.set(level, nodeField, node)
    else this.#edges.insert(this.#edgeHash(parent, node), node)
  }

  #removeEdge(parent: number, node: number): void {
    const level = this.nodes.get(node, levelField)
    if (this.levels.get(level, nodeField) === node) this.levels.set(level, nodeField, 0)
    else this.#edges.remove(this.#edgeHash(parent, node), node)
  }

  /** The hash of the edge from `parent` to `node`. */
  #edgeHash(parent: number, node: number): number {
    return pairHash(this.#secret, parent, this.nodes.get(node, levelField))
  }
}

/** The last bit stands for all further positions. */
function positionBit(at: number): number {
  return 1 << Math.min(at, 31)
}
