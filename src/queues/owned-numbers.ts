interface Link {
  readonly number: number
  readonly list: List
  older: Link | undefined
  newer: Link | undefined
}

interface List {
  readonly owner: string
  oldest: Link | undefined
  newest: Link | undefined
}

/** The numbers of messages, in one linked list for each owner. */
export class OwnedNumbers {
  readonly #links = new Map<number, Link>()
  readonly #lists = new Map<string, List>()

  add(number: number, owner: string): void {
    let list = this.#lists.get(owner)
    if (list === undefined) this.#lists.set(owner, (list = { owner, oldest: undefined, newest: undefined }))
    const link: Link = { number, list, older: list.newest, newer: undefined }
    if (list.newest) list.newest.newer = link
    else list.oldest = link
    list.newest = link
    this.#links.set(number, link)
  }

  /** @returns its owner */
  delete(number: number): string {
    const { list, older, newer } = this.#links.get(number)!
    this.#links.delete(number)
    if (older) older.newer = newer
    else list.oldest = newer
    if (newer) newer.older = older
    else list.newest = older
    if (list.oldest === undefined) this.#lists.delete(list.owner)
    return list.owner
  }

  /** The owner must have a number. */
  oldestOf(owner: string): number {
    return this.#lists.get(owner)!.oldest!.number
  }
}
