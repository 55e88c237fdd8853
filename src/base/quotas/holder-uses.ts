import { itemsPerStep, type Steps } from '../util/steps.ts'

import { ownText } from '../message/own-text.ts'

const maxNameChars = 100

export type HolderKind = 'client' | 'queue' | 'stream' | 'exchange' | 'consumer group'

/** Tells an alarm what uses a quota. No decision may depend on it, because long names are cut. */
export function namedHolder(kind: HolderKind, name: string): string {
  return `${kind}:${name.slice(0, maxNameChars)}`
}

/** Undefined: the holder is no result of `namedHolder`. */
export function nameOfHolder(holder: string): { readonly kind: HolderKind; readonly name: string } | undefined {
  const at = holder.indexOf(':')
  return at < 0 ? undefined : { kind: holder.slice(0, at) as HolderKind, name: holder.slice(at + 1) }
}

/** What each holder, such as a client or a queue, uses of its owner's share of one quota. */
export class HolderUses {
  readonly #byOwner = new Map<string, Map<string, number>>()

  of(owner: string, holder: string | undefined): number {
    return (holder === undefined ? undefined : this.#byOwner.get(owner)?.get(holder)) ?? 0
  }

  add(owner: string, holder: string, amount: number): void {
    if (amount === 0) return
    const uses = this.#byOwner.get(owner) ?? new Map<string, number>()
    const before = uses.get(holder)
    if (before === undefined) this.#byOwner.set(owner, uses.set(ownText(holder), amount))
    else if (before + amount !== 0) uses.set(holder, before + amount)
    else if (uses.size > 1) uses.delete(holder)
    else this.#byOwner.delete(owner)
  }

  *visit(visitor: (holder: string, amount: number) => void): Steps<void> {
    let count = 0
    for (const uses of this.#byOwner.values())
      for (const [holder, amount] of uses) {
        visitor(holder, amount)
        if (++count % itemsPerStep === 0) yield
      }
  }
}
