import { expect, test } from 'vitest'
import { Preview } from '../../../src/admin/outputs/preview.ts'
import type { Host } from '../../../src/base/host.ts'
import { load } from '../../node/config/given.ts'
import { outputGiven, recordOf } from '../../support/http-outputs.ts'

const kinds = {
  postgres: { to: 'postgres://127.0.0.1/iot', columns: { v: 'item + 1' } },
  influxdb: { to: 'influxdb://127.0.0.1/iot', fields: { v: 'item + 1' } },
  webhook: { to: 'http://127.0.0.1/hook', body: 'item + 1' },
  topic: { to: 'topic', topic: "'out'", payload: 'item + 1' },
}

async function outputOf(settings: object) {
  const output = load(outputGiven({ each: 'payload.values', ...settings })).outputs![0]!
  const sink = (await output.loadSink())({ host: { clock: { wall: () => 0 } } as Host, broker: undefined })
  return { output, sink }
}

/** What `outputs test` shows, without the headers of requests. */
async function tried(settings: object, ...payloads: string[]) {
  const { output, sink } = await outputOf(settings)
  const preview = new Preview(output, sink, { now: () => 0, endOfTurn: setImmediate })
  const outcomes = []
  for (const [offset, payload] of payloads.entries()) {
    const { result, why } = await preview.add(recordOf(payload, { offset }))
    outcomes.push({ result, why })
  }
  const { preview: texts } = await preview.read()
  return { outcomes, shown: texts.flatMap((text) => text.split('\n\n').at(-1)!.trim().split('\n')) }
}

const time = '2023-11-14T22:13:20.123Z'

test.each<[object, string, string[]]>([
  [
    { ...kinds.postgres, columns: { k: 'key', v: 'item.v', id: 'payload.id' } },
    '[{"v":5},{}]',
    ['{"k":"0","v":"5","id":"7"}', '{"k":"1","v":null,"id":"7"}'],
  ],
  [
    { to: kinds.postgres.to },
    '{"a":[1]}',
    [`{"time":"${time}","topic":"plant/7","payload":"[1]","payload_bytes":null,"key":"a"}`],
  ],
  [
    { to: kinds.influxdb.to },
    '{"a":1,"b":null,"c":{"x":2}}',
    ['out,key=a,topic=plant/7 value=1 1700000000123000000', 'out,key=c,topic=plant/7 x=2 1700000000123000000'],
  ],
  [{ ...kinds.influxdb, tags: {}, measurement: 'key' }, '{"a":1}', ['a v=2 1700000000123000000']],
  [
    { ...kinds.influxdb, tags: {} },
    '[1,2]',
    ['out v=2 1700000000123000000', 'out,godwit_repeat=1 v=3 1700000000123001000'],
  ],
  [
    { ...kinds.webhook, batch: 2 },
    '[1,2,3]',
    ['[{"id":"m_0-0","body":2},{"id":"m_0-1","body":3}]', '[{"id":"m_0-2","body":4}]'],
  ],
  [
    { to: kinds.webhook.to },
    '{"a":"on"}',
    [expect.stringMatching(/^{"id":"m_0-0",.*,"key":"a","payload":"on"}$/) as string],
  ],
  [{ to: 'topic', topic: "'out/' + key" }, '{"a":"on","b":[1]}', ['out/a (QoS 1) on', 'out/b (QoS 1) [1]']],
  [{ ...kinds.topic, each: 'payload.values.filter(item, item > 1)' }, '[1,2]', ['out (QoS 1) 3']],
])('%j with the values %s', async (settings, values, shown) => {
  expect(await tried(settings, `{"id":7,"values":${values}}`)).toEqual({ outcomes: [{ result: 'sent' }], shown })
})

test.each(Object.entries(kinds))('%s takes all elements of a message, or none', async (_, settings) => {
  const cases = [
    ['{"values":[1,"x",3]}', 'dead-letter', /^element 1: /],
    ['{"values":{"a":1,"b\\n":"x"}}', 'dead-letter', /^element "b\\n": /],
    ['{"values":7}', 'dead-letter', /not a list or map/],
    ['ON', 'dead-letter', /not a JSON object/],
    [JSON.stringify({ values: Array(10_001).fill(1) }), 'dead-letter', /10001 elements, and the limit is 10000/],
    ['{}', 'skipped', /each: payload.values reads a field/],
    ...['{"values":[]}', '{"values":{}}', '{"values":null}', ''].map(
      (text) => [text, 'skipped', /no elements/] as const,
    ),
  ] as const
  const { outcomes, shown } = await tried(settings, '{"values":[1]}', ...cases.map(([payload]) => payload))
  expect(outcomes.slice(1)).toEqual(
    cases.map(([, result, why]) => ({ result, why: expect.stringMatching(why) as string })),
  )
  expect(shown).toHaveLength(1)
})

test.each(Object.entries(kinds))('%s converts at most one element in a step', async (_, settings) => {
  const batch = (await outputOf(settings)).sink.batch()
  const steps = batch.add(recordOf(JSON.stringify({ values: Array(50).fill(1) })))!
  let count = 0
  for (; steps.next().done !== true; count++) expect(batch.preview()).toEqual([])
  expect([count, batch.preview().length > 0]).toEqual([50, true])
})

test('elements that repeat the message have a limit together', async () => {
  const payload = JSON.stringify({ text: 'x'.repeat(100_000), values: Array(200).fill(1) })
  const { outcomes } = await tried({ ...kinds.webhook, body: 'text' }, payload)
  expect(outcomes).toEqual([{ result: 'dead-letter', why: 'the elements of the message produce more than 16 MiB' }])
})

test.each<[object, RegExp]>([
  [kinds.webhook, /body.*item and key are only available with each/],
  [{ ...kinds.webhook, each: 'payload', when: 'key == 0' }, /when.*whole message/],
  [{ ...kinds.webhook, each: 'item' }, /each.*whole message/],
  [{ ...kinds.webhook, each: 'topic' }, /each.*list or map, not of type string/],
  [{ to: kinds.influxdb.to, each: 'payload', lines: 'text' }, /each.*cannot be combined with lines/],
  [{ ...kinds.influxdb, fields: { v: 1 }, lines: 'text' }, /fields.*cannot be combined with lines/],
  [{ to: kinds.influxdb.to, precision: 's' }, /precision.*requires "lines"/],
])('%j is refused', (settings, message) => expect(() => load(outputGiven(settings))).toThrow(message))

test('without each, a measurement may be named like its variables', async () => {
  const { shown } = await tried({ to: kinds.influxdb.to, each: undefined, measurement: 'item', tags: {} }, '1')
  expect(shown).toEqual(['item value=1 1700000000123000000'])
})
