interface OwnedNumber {
  readonly number: number
  readonly list: OwnerList
  older: OwnedNumber | undefined
  newer: OwnedNumber | undefined
}

interface OwnerList {
  readonly owner: string
  oldest: OwnedNumber | undefined
  newest: OwnedNumber | undefined
}

/** The numbers of messages, in one linked list for each owner. */
export class OwnedNumbers {
  readonly #links = new Map<number, OwnedNumber>()
  readonly #lists = new Map<string, OwnerList>()

  add(number: number, owner: string): void {
    let list = this.#lists.get(owner)
    if (list === undefined) this.#lists.set(owner, (list = { owner, oldest: undefined, newest: undefined }))
    const link: OwnedNumber = { number, list, older: list.newest, newer: undefined }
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
