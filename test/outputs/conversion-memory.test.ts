import { expect, test } from 'vitest'
import { silentLog } from '../../src/admin/api/log-level.ts'
import { ConversionMemory } from '../../src/outputs/reader/conversion-memory.ts'
import { OutputReader } from '../../src/outputs/reader/reader.ts'
import { Tasks } from '../../src/base/util/tasks.ts'
import { World } from './reader-kit.ts'

/** Each reader has two messages. @returns `<` and `>` with the number of the reader, for the start and end of each conversion */
function conversions(payloadSizes: readonly number[], stopsFirst = false): string {
  const { clock, random } = new World(1)
  const [tasks, memory] = [new Tasks(clock), new ConversionMemory(2 ** 21)]
  const events: string[] = []
  const worlds = payloadSizes.map((payloadLength, number) => {
    const world = Object.assign(new World(1), { clock, later: (run: () => void) => tasks.create(run)() })
    const { source, sink } = world.publish('good', 'good')
    for (const { message } of source.records) Object.assign(message, { payloadLength })
    const reader = new OutputReader({ host: { clock, random, log: silentLog }, tasks, source, memory })
    const batch = sink.batch()
    sink.batch = () => ({
      ...batch,
      *add(record) {
        events.push(`<${number}`)
        if (stopsFirst && number === 0) tasks.create(() => reader.stop())()
        for (let step = 0; step < 5000; step++) yield
        events.push(`${number}>`)
        batch.add(record)
      },
    })
    reader.use({ sink, when: undefined, batch: 10 })
    return world
  })
  worlds[0]!.run(1000)
  return events.join(' ')
}

test('readers whose payloads do not fit together convert them in rotation', () => {
  expect(conversions([8000, 8000])).toBe('<0 0> <1 1> <0 0> <1 1>')
})

test('a payload that the worker decodes takes no room', () => {
  expect(conversions([1e6, 8000])).toMatch(/^<0 <1 /)
})

test('a reader that stops gives up its place', () => {
  expect(conversions([8000, 8000], true)).toBe('<0 <1 1> <1 1>')
})
