import type { CompiledRule } from './rules.ts'

// Rules by the levels of their `from`.   root ─ "v1" ─ "+" ─ "data" {ending}
//                                                     └ {open}: `v1/#`
// A `FilterIndex` would also build a cached match for each new topic, which is wasted on topics that rarely repeat.

class Level {
  readonly literals = new Map<string, Level>()
  any: Level | undefined = undefined
  /** The positions of the rules whose filter ends here, and of those that continue with `#`. */
  readonly ending: number[] = []
  readonly open: number[] = []
}

const noRules: readonly CompiledRule[] = []

/** Finds the rules for a published topic. */
export class RuleIndex {
  readonly #rules: readonly CompiledRule[]
  readonly #root = new Level()

  constructor(rules: readonly CompiledRule[]) {
    this.#rules = rules
    for (const [position, { from }] of rules.entries()) {
      let level = this.#root
      for (const name of from.split('/'))
        if (name === '+') level = level.any ??= new Level()
        else if (name !== '#') level = level.literals.getOrInsertComputed(name, () => new Level())
      ;(from.endsWith('#') ? level.open : level.ending).push(position)
    }
  }

  /** In their order. A mount point also matches the topics that begin with "$", so that none of them leads out of it. */
  matching(topic: string): readonly CompiledRule[] {
    const found: number[] = []
    collect(this.#root, topic, 0, found)
    if (found.length === 0) return noRules
    if (found.length > 1) found.sort((a, b) => a - b)
    return found.map((position) => this.#rules[position]!)
  }
}

/** @param start of the topic's next level; beyond its end if it has no more */
function collect(level: Level, topic: string, start: number, found: number[]): void {
  for (const position of level.open) found.push(position)
  if (start > topic.length) {
    for (const position of level.ending) found.push(position)
    return
  }
  const slash = topic.indexOf('/', start)
  const end = slash < 0 ? topic.length : slash
  const literal = level.literals.size === 0 ? undefined : level.literals.get(topic.slice(start, end))
  if (literal !== undefined) collect(literal, topic, end + 1, found)
  if (level.any !== undefined && (start > 0 || topic[0] !== '$')) collect(level.any, topic, end + 1, found)
}
