import { maxConsumers } from '../api/destination-settings.ts'
import type { GroupSummary, Removed, SourceDetails } from '../api/destinations.ts'
import { api, type ApiCall, type ApiRoute } from '../api/index.ts'
import { cursorOf, type ListPage, type PageRequest } from '../api/pages.ts'
import { sum } from '../api/units.ts'
import { mergePages, shortKey } from '../pages.ts'
import { AdminProblem, knownProblem, malformed, missing } from '../http/problem.ts'
import type { DestinationAdmin } from './destination-admin.ts'
import { groupTotalOf, totalOf } from './totals.ts'

/** Requests that are open at the same time. */
const batchPartitions = 32

type GroupPartition = NonNullable<GroupSummary['partitions']>[number]

type Fields<Input> = NoInfer<Omit<Input, 'name'>>

/** Answers a request for a whole queue or stream with a request to each partition. Methods throw an `AdminProblem`. */
export class AllPartitions {
  readonly count: number
  readonly #admin: DestinationAdmin
  readonly #name: string
  readonly #call: ApiCall
  /** Nodes that did not answer. They are not asked again, as each request could wait for a time limit. */
  readonly #silent = new Set<string>()

  constructor(admin: DestinationAdmin, name: string, call: ApiCall) {
    this.count = admin.countOf(name)
    this.#admin = admin
    this.#name = name
    this.#call = call
  }

  get routes(): typeof api.queues | typeof api.streams {
    return this.#admin.kind === 'queue' ? api.queues : api.streams
  }

  /** The field of a page. */
  get unreachable(): { unreachable?: string[] } {
    return this.#silent.size > 0 ? { unreachable: [...this.#silent].sort() } : {}
  }

  async each<Answer>(run: (partition: number) => Promise<Answer>): Promise<Answer[]> {
    const answers: Answer[] = []
    while (answers.length < this.count) {
      const length = Math.min(batchPartitions, this.count - answers.length)
      answers.push(...(await Promise.all(Array.from({ length }, (_, at) => run(answers.length + at)))))
    }
    return answers
  }

  ask<Input extends object, Answer>(
    route: ApiRoute<Input, Answer>,
    fields: Fields<Input>,
    partition: number,
  ): Promise<Answer> {
    return this.#call(route, { ...fields, name: this.#name, partition } as Input)
  }

  /** Undefined: the partition has no node yet, or that does not answer. */
  async read<Input extends object, Answer>(
    route: ApiRoute<Input, Answer>,
    fields: Fields<Input>,
    partition: number,
  ): Promise<Answer | undefined> {
    const node = this.#admin.nodeOf(this.#name, partition)
    if (node === undefined || this.#silent.has(node)) return undefined
    try {
      return await this.ask(route, fields, partition)
    } catch (error) {
      if (!['no-answer', 'no-such-node'].includes(knownProblem(error)?.code ?? '')) throw error
      this.#silent.add(node)
      return undefined
    }
  }

  async show(): Promise<SourceDetails> {
    const answers = await this.each((partition) => this.read(this.routes.show, {}, partition))
    const parts = answers.filter((answer) => answer !== undefined)
    if (parts.length === 0) throw new AdminProblem(504, 'no-answer', `no partition of ${this.#name} is available`)
    const unavailable = answers.flatMap((answer, partition) =>
      answer ? [] : [{ partition, node: this.#admin.nodeOf(this.#name, partition) }],
    )
    const { firstOffset: _first, nextOffset: _next, ...total } = totalOf(parts)
    return {
      ...total,
      storedBytes: sum(parts, ({ storedBytes }) => storedBytes),
      clients: consumersOf(parts),
      ...(unavailable.length > 0 && { unavailable }),
    }
  }

  /** Before a change, so that it does not reach only some partitions. */
  async available(onlyExisting = false): Promise<SourceDetails> {
    const details = await this.show()
    const absent = details.unavailable?.find(({ node }) => !onlyExisting || node !== undefined)
    const moving = details.partitions!.find(({ state }) => state === 'moved')
    const refusal = (code: 'moving' | 'unavailable', partition: number, why: string): AdminProblem =>
      new AdminProblem(409, code, `nothing was changed: partition ${partition} of ${this.#name} ${why}`)
    if (moving) throw refusal('moving', moving.partition, 'is moving to another node')
    if (absent === undefined) return details
    const why = absent.node === undefined ? 'has no node yet' : `is on node ${absent.node}, which is not responding`
    throw refusal('unavailable', absent.partition, why)
  }

  async delete(): Promise<Removed> {
    const { messages, origin } = await this.available(true)
    await this.#admin.deletePartitions(this.#name, origin === 'configuration')
    return { messages }
  }

  async remove<Input extends object>(route: ApiRoute<Input, Removed>, fields: Fields<Input>): Promise<Removed> {
    return { messages: sum(await this.#change(route, fields), ({ messages }) => messages) }
  }

  async changeGroup<Input extends object>(
    route: ApiRoute<Input, GroupSummary>,
    fields: Fields<Input> & { group: string },
  ): Promise<GroupSummary> {
    const parts = await this.#change(route, fields)
    if (parts.length === 0) throw missing('group', fields.group)
    return groupTotalOf(parts)
  }

  async groups({ limit, cursor, natural }: PageRequest): Promise<ListPage<GroupSummary>> {
    const query = { limit, natural, cursor: cursor && cursorOf(cursor) }
    const answers = await this.each((partition) => this.read(api.streams.groups, query, partition))
    const pages = answers
      .filter((answer) => answer !== undefined)
      .map(({ items, total, next }) => {
        const keys = items.map(({ group }) => [0, shortKey(group)] as const)
        return { items, keys, total, descending: false, ...(next !== undefined && { searchedTo: keys.at(-1)! }) }
      })
    const page = mergePages(pages, limit, natural, (a, b) => groupTotalOf([a, b]))
    const total = Math.max(page.items.length, ...pages.map((one) => one.total))
    return {
      ...page,
      items: await this.#withUnreadPartitions(page.items as GroupSummary[]),
      total,
      ...this.unreachable,
    }
  }

  /** A group gets its offset in a new partition only with its next member, but the messages there already wait for it. */
  async #withUnreadPartitions(groups: readonly GroupSummary[]): Promise<GroupSummary[]> {
    const counted = groups.map(({ partitions }) => new Set(partitions?.map(({ partition }) => partition)))
    const details = await this.each(async (partition) =>
      counted.every((own) => own.has(partition)) ? undefined : this.read(api.streams.show, {}, partition),
    )
    return groups.map((summary, at) => {
      const partitions = [...(summary.partitions ?? [])]
      const missingPartitions: number[] = []
      for (const [partition, one] of details.entries()) {
        if (counted[at]?.has(partition)) continue
        if (one && this.#admin.readsAll(this.#name, partition, summary.group)) partitions.push(unread(partition, one))
        else missingPartitions.push(partition)
      }
      return {
        ...summary,
        offset: sum(partitions, ({ offset }) => offset),
        lag: sum(partitions, ({ lag }) => lag),
        partitions: partitions.sort((a, b) => a.partition - b.partition),
        ...(missingPartitions.length > 0 && { missingPartitions }),
      }
    })
  }

  async #change<Input extends object, Answer>(
    route: ApiRoute<Input, Answer>,
    fields: Fields<Input>,
  ): Promise<Answer[]> {
    await this.available()
    const answers: Answer[] = []
    const failures = new Map<number, AdminProblem>()
    await this.each(async (partition) => {
      try {
        answers[partition] = await this.ask(route, fields, partition)
      } catch (error) {
        if (!(error instanceof AdminProblem)) throw error
        // A group may have an offset in only some partitions.
        if (error.code !== 'no-such-group') failures.set(partition, error)
      }
    })
    const [first] = failures.values()
    if (first === undefined) return Object.values(answers)
    if (answers.length === 0) throw first
    const detail = `failed in partition ${[...failures.keys()].join(', ')}, and the others were changed`
    throw new AdminProblem(first.status, first.code, `${detail}: ${first.message}`)
  }
}

/** @param what has a meaning only within a partition */
export function needsPartition(what: string, alternative = ''): AdminProblem {
  return malformed(`${what} requires a partition (--partition)${alternative}`)
}

/** The position of a group that begins with the oldest message. */
function unread(partition: number, { node, messages, firstOffset = 0 }: SourceDetails): GroupPartition {
  return {
    partition,
    node,
    offset: firstOffset,
    lag: messages,
    consumers: 0,
    inFlight: 0,
    acknowledged: 0,
    redelivered: 0,
  }
}

function consumersOf(parts: readonly SourceDetails[]): SourceDetails['clients'] {
  const consumers = new Map<string, SourceDetails['clients'][number]>()
  for (const one of parts.flatMap(({ clients }) => clients)) {
    const key = JSON.stringify([one.client, one.node, one.group])
    consumers.set(key, { ...one, inFlight: one.inFlight + (consumers.get(key)?.inFlight ?? 0) })
  }
  return [...consumers.values()].slice(0, maxConsumers)
}
