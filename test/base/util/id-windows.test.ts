import { expect, test } from 'vitest'
import { type IdEntry, type IdOrder, IdWindows } from '../../../src/base/util/id-windows.ts'
import { naturalOrder } from '../../../src/base/util/natural-order.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { SeededRandom } from '../../support/random.ts'
import { compare } from '../../../src/base/util/compare.ts'

const orders: IdOrder[] = [{}, { natural: true }, { descending: true }, { natural: true, descending: true }]

class List {
  readonly items = new Map<number, IdEntry<number>>()
  readonly windows: IdWindows<number>
  passes = 0

  constructor(firstSize: number) {
    this.windows = new IdWindows(orders.slice(0, 2), firstSize)
  }

  get size(): number {
    return this.items.size
  }

  entries(): Iterable<IdEntry<number>> {
    this.passes++
    return [...this.items.values()]
  }

  add(entry: IdEntry<number>): void {
    this.items.set(entry.key, entry)
    this.windows.add(entry)
  }

  delete(entry: IdEntry<number>): void {
    this.items.delete(entry.key)
    this.windows.delete(entry)
  }

  read(order: IdOrder, start?: string): number[] {
    const keys: number[] = []
    let from = start
    do {
      const batch = finish(this.windows.batch(this, order, from))!
      keys.push(...batch.keys)
      from = batch.next
    } while (from !== undefined)
    return keys
  }

  sorted({ natural, descending }: IdOrder, start?: string): number[] {
    const order = (a: string, b: string): number => (descending ? -1 : 1) * (natural ? naturalOrder : compare)(a, b)
    const all = [...this.items.values()].filter(({ id }) => start === undefined || order(id, start) >= 0)
    return all.sort((a, b) => order(a.id, b.id) || a.key - b.key).map(({ key }) => key)
  }
}

test.for([1, 2, 3])('batches equal the sorted list while it changes, with seed %i', (seed) => {
  const random = new SeededRandom(seed)
  const list = new List(16)
  // Three keys share each ID.
  const entryOf = (key: number): IdEntry<number> => ({ id: `d${Math.floor(key / 3)}`, key })
  for (let step = 0; step < 100; step++) {
    const isShrinking = step % 50 > 35
    for (let left = random.below(60); left > 0; left--)
      list[isShrinking || random.once(4) ? 'delete' : 'add'](entryOf(random.below(600)))
    const order = orders[random.below(orders.length)]!
    const start = random.once(2) ? undefined : entryOf(random.below(600)).id
    expect(list.read(order, start), `step ${step}`).toEqual(list.sorted(order, start))
  }
})

test.for([1000, 5000])('the start of %i items takes no pass, and all take at most 17', (size) => {
  const list = new List(32)
  for (let key = 0; key < size; key++) list.add({ id: `d${(key * 7919) % size}`, key })
  for (const order of orders.slice(0, 2)) finish(list.windows.batch(list, order, undefined))
  expect(list.passes).toBe(0)
  expect(list.read({})).toHaveLength(size)
  expect(list.passes).toBeLessThanOrEqual(17)
})

test('a window has the items that were added while it was filled', () => {
  const list = new List(16)
  list.add({ id: 'a', key: 1 })
  const steps = list.windows.batch(list, { descending: true }, undefined)
  expect(steps.next().done).toBe(false)
  list.add({ id: 'b', key: 2 })
  expect(finish(steps)).toEqual({ keys: [2, 1], next: undefined })
})

test('an ID with more items than a window holds has no batch', () => {
  const list = new List(16)
  for (let key = 0; key < 20; key++) list.add({ id: key === 0 ? 'a' : 'b', key })
  expect(finish(list.windows.batch(list, {}, undefined))).toEqual({ keys: [0], next: 'b' })
  expect(finish(list.windows.batch(list, {}, 'b'))).toBeUndefined()
})
