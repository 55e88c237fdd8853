import { type LevelTrie, rootNode } from './level-trie.ts'

/** Nodes that one step visits: well below a millisecond. */
const nodesPerStep = 2048

/** One step's view of the trie and the topic. */
export interface SearchSpace {
  readonly trie: LevelTrie
  /** Level numbers of the topic, as far as it must be searched. */
  readonly levels: readonly number[]
  /** The level of the topic that no wildcard matches; -1: none. */
  readonly dollarLevel: number
  /** Called once for each node that matches the first `depth` levels. */
  reached(node: number, depth: number): void
}

/**
 * A depth-first search of the filters that runs in steps. Between them it keeps only the path from the root, not nodes,
 * so filters may be added and removed meanwhile.
 */
export class FilterSearch {
  /** List heads of the matching filters. */
  readonly found: number[] = []
  /** For each level of the current path, whether it follows `+`, which comes first. */
  readonly #followsPlus: boolean[] = []
  /** So many nodes of the path were reached in earlier steps. */
  #resumeDepth = 0
  #nodesLeft = 0

  /** True: the search is complete. */
  step(space: SearchSpace): boolean {
    this.#nodesLeft = nodesPerStep
    return this.#visit(space, rootNode, 0)
  }

  #visit(space: SearchSpace, node: number, depth: number): boolean {
    const resumes = depth < this.#resumeDepth
    if (!resumes) {
      this.#resumeDepth = this.#nodesLeft-- > 0 ? 0 : depth
      if (this.#nodesLeft < 0) return false
      space.reached(node, depth)
      this.#followsPlus[depth] = allowsPlus(depth, space.dollarLevel)
    }
    const { trie, levels } = space
    if (depth === levels.length) return true
    if (this.#followsPlus[depth] && !this.#visitChild(space, trie.plus(node), depth + 1)) return false
    this.#followsPlus[depth] = false
    return this.#visitChild(space, trie.find(node, levels[depth]!), depth + 1)
  }

  #visitChild(space: SearchSpace, child: number, depth: number): boolean {
    if (child !== 0 && !this.#visit(space, child, depth)) return false
    // The rest of the old path may be gone.
    this.#resumeDepth = 0
    return true
  }
}

/** Whether `+` matches a level of a topic. It does match the name of a tenant. */
export function allowsPlus(level: number, dollarLevel: number): boolean {
  return level > dollarLevel || (level !== 0 && level !== dollarLevel)
}
