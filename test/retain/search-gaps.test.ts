import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Message } from '../../src/base/message/message.ts'
import { parseFilter, TopicTable } from '../../src/base/message/topic.ts'
import { RetainedStore } from '../../src/retain/retained.ts'

const table = new TopicTable()
const { filter } = parseFilter('+/+/config')
const nameOf = (device: number, leaf: string): string => `devices/${10_000 + device}/${leaf}`

function retain(store: RetainedStore, name: string): void {
  store.set(new Message(table.named(name), 0, true, Buffer.from('x'), 0, 1, undefined, Infinity))
}

function storeWith(devices: number): RetainedStore {
  const store = new RetainedStore({ messages: Infinity, bytes: Infinity })
  for (let device = 0; device < devices; device++) retain(store, nameOf(device, 'state'))
  return store
}

const pausesOf = (store: RetainedStore): number =>
  [...store.matching(filter, 0, 1000)].filter((message) => message === undefined).length

test('a search skips the names that an earlier one has examined, until a matching topic is added or a minute is over', () => {
  const store = storeWith(5500)
  retain(store, nameOf(2200, 'config'))
  expect([pausesOf(store), pausesOf(store)]).toEqual([5, 0])
  retain(store, nameOf(2200, 'config'))
  retain(store, nameOf(7, 'other'))
  expect(pausesOf(store)).toBe(0)
  retain(store, nameOf(7, 'config'))
  expect([pausesOf(store), pausesOf(store)]).toEqual([5, 0])
  store.tick(60_000)
  expect(pausesOf(store)).toBe(5)
})

test('interleaved searches find exactly the topics that existed when they began', async () => {
  const device = fc.integer({ min: 0, max: 4499 })
  const action = fc.oneof(
    fc.record({ add: device }),
    fc.record({ stride: fc.constantFrom(700, 1000, 1000), from: fc.option(device, { freq: 2 }) }),
    { weight: 4, arbitrary: fc.record({ step: fc.nat() }) },
  )
  const store = storeWith(4500)
  await fc.assert(
    fc.property(fc.array(action, { maxLength: 60, size: 'max' }), (actions) => {
      const names = new Set<string>()
      const searches: { messages: Generator<Message | undefined>; found: string[]; expected: string[] }[] = []
      for (const next of actions) {
        if ('add' in next) {
          const name = nameOf(next.add, 'config')
          if (!names.has(name)) retain(store, name)
          names.add(name)
        } else if ('stride' in next) {
          const after = next.from === null ? '' : nameOf(next.from, 'config')
          const expected = [...names].filter((name) => name > after).toSorted()
          searches.push({ messages: store.matching(filter, 0, next.stride, after), found: [], expected })
        } else {
          const search = searches[next.step % searches.length]
          const message = search?.messages.next().value as Message | undefined
          if (message !== undefined) search!.found.push(message.topic.name)
        }
      }
      for (const { messages, found, expected } of searches) {
        for (const message of messages) if (message !== undefined) found.push(message.topic.name)
        expect(found).toEqual(expected)
      }
      for (const name of names) store.clear({ name })
    }),
    { seed: 1, numRuns: 100 },
  )
})
