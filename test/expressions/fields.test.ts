import { expect, test } from 'vitest'
import { compileExpression } from '../../src/expressions/expression.ts'
import { absentWarning, FieldCounts } from '../../src/expressions/fields.ts'
import { TopicTable } from '../../src/message/topic.ts'
import { recordOf } from '../outputs/payload-record.ts'

/** Gives payloads to expressions, one each second. */
function reading(...sources: string[]) {
  const warned: string[] = []
  const counts = new FieldCounts(({ path }) => warned.push(path))
  const expressions = sources.map((source) => compileExpression(source))
  const topics = new TopicTable()
  let nowMs = 0
  const give = (payload: string, times = 1, topic = 'plant/1'): void => {
    for (let count = 0; count < times; count++) {
      const record = recordOf(payload, undefined, topics.named(topic))
      counts.observe(record, (nowMs += 1000))
      for (const expression of expressions) expression.evaluate(record)
    }
  }
  const absent = (): string[] => counts.missing.filter(({ isAbsent }) => isAbsent).map(({ path }) => path)
  return { counts, give, absent, warned }
}

test.for<[string, string[]]>([
  ['payload.a.b', []],
  ['payload.x.y + payload.a.z', ['payload.x', 'payload.a.z']],
  ["payload['DS-1'].t > 1 || true", ["payload['DS-1']"]],
  ['levels[5]', ['levels[5]']],
  ['payload.no.x', ['payload.no.x']],
  ['payload.list.map(v, v.t)', ['v.t']],
  ['[has(payload.x.y), payload.?x.y.orValue(1), payload.?a.y.orValue(payload.z)]', ['payload.z']],
  ['has(payload.lsit)', ['payload.lsit']],
  ['payload.lsit.orValue(0)', ['payload.lsit']],
  ['[payload.lsit.orValue(null), payload.b.c.orValue(null)]', []],
  ['[payload.lsit.orValue(null), payload.lsit]', ['payload.lsit']],
])('in %s, no message has %j', ([source, expected]) => {
  const { give, absent, warned } = reading(source)
  give('{"a":{"b":1},"no":null,"list":[{}]}', 9)
  expect(absent()).toEqual([])
  give('{"a":{"b":1},"no":null,"list":[{}]}', 20)
  expect([absent(), warned]).toEqual([expected, expected])
})

test.for<[string, object, string | undefined]>([
  ['payload.DS18B20-1', { 'DS18B20-1': 1, 'DS18B20-2': 2 }, "payload['DS18B20-1']"],
  ['payload.DS18B20-12', { 'DS18B20-1': 1, 'DS18B20-12': 2 }, "payload['DS18B20-12']"],
  ['payload.a.gps.lat', { a: { 'gps.lat': 1 } }, "payload.a['gps.lat']"],
  ['payload.temperature', { Temperature: 1 }, 'payload.Temperature'],
  ['payload.wind_speed', { 'Wind speed': 1 }, "payload['Wind speed']"],
  ["payload['its']", { "it's": 1 }, "payload['it\\'s']"],
  ['payload.tmep', { hum: 1, temp: 2 }, 'payload.temp'],
  ['payload.Power', { Time: 1, ENERGY: { Power: 2 } }, 'payload.ENERGY.Power'],
  ['payload.temp1', { temp2: 1 }, undefined],
  ['payload.x', { y: 1 }, undefined],
  ['[payload.ids, payload.idx]', { ids: 1 }, undefined],
])('%s with %j suggests %s', ([source, payload, suggestion]) => {
  const { counts, give } = reading(source)
  give(JSON.stringify(payload))
  expect(counts.missing).toMatchObject([{ messages: 1, suggestion }])
})

test('a message counts once for a field, and names in payloads add no entries', () => {
  const { counts, give } = reading('payload.t', 'payload.t + 1', 'payload[payload.name]')
  for (let at = 0; at < 500; at++) give(`{"name":"n${at}"}`)
  expect(counts.missing.map(({ path, messages }) => `${path} ${messages}`)).toEqual([
    'payload.t 500',
    'payload[payload.name] 500',
  ])
})

test('a field that one message has had is absent only after an hour without it', () => {
  const { give, absent } = reading('payload.t')
  give('{}', 10)
  give('{"t":1}')
  give('{}', 3599)
  expect(absent()).toEqual([])
  give('{}')
  expect(absent()).toEqual(['payload.t'])
})

type Burst = [payload: string, messages: number, topic?: string]
const renamed: Burst[] = [
  ['{"temp":1}', 20],
  ['{"temperature":1}', 40],
]
const rounds = (...bursts: Burst[]): Burst[] => Array.from({ length: 5 }, () => bursts).flat()

test.for<[string, string, Burst[]]>([
  ['gets a longer name', 'payload.temp', renamed],
  ['gets a longer name, and has a proposed column', 'payload.temp.orValue(null)', renamed],
  [
    'gets a shorter name',
    'payload.temp',
    [
      ['{"temp":1}', 20],
      ['{"tem":1}', 40],
    ],
  ],
  [
    'moves into an object',
    'payload.temp',
    [
      ['{"temp":1}', 20],
      ['{"air":{"temp":1}}', 40],
    ],
  ],
  [
    'is renamed on one device after another',
    'payload.temp',
    [['{"temp":1}', 1, 'b'], ...rounds(['{"temp":1}', 1], ['{"Temp":1}', 1, 'b']), ['{"Temp":1}', 40]],
  ],
  [
    'gets an unlike name after an hour',
    'payload.temp',
    [
      ['{"temp":1}', 3700],
      ['{"celsius":1}', 310],
    ],
  ],
])('a field that %s has stopped, until it arrives again', ([, source, bursts]) => {
  const { counts, give, absent, warned } = reading(source)
  for (const burst of bursts) give(...burst)
  expect([absent(), warned]).toEqual([['payload.temp'], ['payload.temp']])
  expect(absentWarning('out', counts.missing)).toMatch(/^messages no longer have payload.temp; .*orValue/)
  give('{"temp":1}')
  expect(absent()).toEqual([])
})

test.for<[string, string, Burst[]]>([
  ['other devices spell differently', 'payload.temp', rounds(['{"temp":1}', 20], ['{"temperature":1}', 1500, 'b'])],
  ['one kind of message has', 'payload.temp', rounds(['{"id":1,"temp":1}', 20], ['{"id":1,"battery":1}', 1500])],
  [
    'is a word in the names of another kind',
    'payload.temp',
    rounds(['{"temp":1}', 20], ['{"temp_max":1,"tempMin":1}', 100]),
  ],
  ['most messages have', 'payload.temp', rounds(['{"temp":1}', 3000], ['{"battery":1}', 900])],
  [
    'only a device that has gone offline had',
    'payload.temp',
    [
      ['{"temp":1}', 3700],
      ['{}', 900, 'b'],
    ],
  ],
  [
    'is optional, and has no successor',
    'payload.temp.orValue(null)',
    [
      ['{"temp":1}', 3700],
      ['{}', 900],
    ],
  ],
  ['is read under both names', 'payload.temp.orValue(payload.temperature)', renamed],
  [
    'is read under both names in other notations',
    'payload.?temp.orValue(payload[?"temperature"].orValue(null))',
    renamed,
  ],
])('a field that %s is never absent', ([, source, bursts]) => {
  const { give, absent, warned } = reading(source)
  for (const burst of bursts) {
    give(...burst)
    expect([absent(), warned]).toEqual([[], []])
  }
})
