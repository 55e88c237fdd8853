import { api, type ApiCall } from '../../api/index.ts'
import { cursorOf, type Page, type PageRequest } from '../../api/pages.ts'
import type { DeadLetterItem, LetterFilters, LetterSelection, ReplayedLetters } from '../../api/stored-messages.ts'
import type { Clock } from '../../host.ts'
import { parsePage } from '../pages.ts'
import { knownProblem } from '../http/problem.ts'
import type { OlderNode } from '../http/route.ts'
import type { LetterReplay } from './dead-letter-admin.ts'
import { matchesFilters, searchPart } from './letter-search.ts'

/** Most items in an answer of the admin API. */
const limit = 1000

/** The dead letters of a node whose release does not know a filter. This node lists them, and applies the filters itself. */
export class OlderLetters {
  readonly #node: OlderNode
  readonly #clock: Clock

  constructor(node: OlderNode, clock: Clock) {
    this.#node = node
    this.#clock = clock
  }

  async list(request: PageRequest & LetterFilters): Promise<Page<DeadLetterItem>> {
    const examine = (letter: DeadLetterItem) => [letter, this.#matches(letter, request)] as const
    return searchPart(await this.#part(request.cursor), limit, request, examine, this.#clock)
  }

  /** Removes the selected letters, the oldest first. @param replay sends each before that */
  async remove(selection: LetterSelection, call: ApiCall, replay?: LetterReplay): Promise<ReplayedLetters> {
    const ids = await this.#select(selection)
    if (selection.dryRun) return { messages: ids.length, remaining: 0 }
    let messages = 0
    for (const id of ids.reverse()) {
      const named = { id, node: this.#node.name }
      try {
        if (replay !== undefined && !(await replay.send(await call(api.deadLetters.show, named)))) continue
        await call(api.deadLetters.delete, named)
        messages++
      } catch (error) {
        // It has expired, or another request has removed it.
        if (knownProblem(error)?.status !== 404) throw error
      }
    }
    return replay?.result ?? { messages, remaining: 0 }
  }

  async #select(filters: LetterFilters): Promise<number[]> {
    const ids: number[] = []
    let cursor: PageRequest['cursor']
    do {
      const { items, keys, searchedTo } = await this.#part(cursor)
      for (const letter of items) if (this.#matches(letter, filters)) ids.push(letter.id)
      cursor = searchedTo ?? keys[limit - 1]
    } while (cursor !== undefined)
    return ids
  }

  async #part(cursor: PageRequest['cursor']): Promise<Page<DeadLetterItem>> {
    const target = `${api.deadLetters.list.path}?limit=${limit}${cursor ? `&cursor=${cursorOf(cursor)}` : ''}`
    return parsePage(await this.#node.get(target)) as Page<DeadLetterItem>
  }

  #matches(letter: DeadLetterItem, filters: LetterFilters): boolean {
    return matchesFilters(letter, filters, () => (this.#clock.wall() - Date.parse(letter.at!)) / 1000)
  }
}
