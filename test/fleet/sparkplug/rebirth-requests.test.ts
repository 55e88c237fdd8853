import { expect, test } from 'vitest'
import { silentLog } from '../../../src/admin/api/log-level.ts'
import { DecodedPayload } from '../../../src/payloads/expressions/decoded-payload.ts'
import { compileExpression } from '../../../src/payloads/expressions/expression.ts'
import { sparkplugFormat } from '../../../src/payloads/formats/formats.ts'
import type { Clock } from '../../../src/base/host.ts'
import { Draft } from '../../../src/outputs/reader/draft.ts'
import { RecentOutcomes } from '../../../src/outputs/reader/outcomes.ts'
import type { Batch } from '../../../src/outputs/sink.ts'
import { load } from '../../node/config/given.ts'
import { birth, data, decoded, encoded } from '../../payloads/formats/sparkplug-payloads.ts'
import { received, rule, Site } from '../../broker/publish/admission/site.ts'
import { recordOf } from '../../support/http-outputs.ts'

async function start(requestRebirth: boolean | undefined, scheme: 'rules' | 'tenants' = 'rules') {
  const site = await new Site(scheme).start({
    settings: {
      permissions: [rule('allow', 'eve', ['#'])],
      formats: [{ filter: 'spBv1.0/#', format: 'sparkplug', requestRebirth }],
    },
  })
  const eve = await site.connect('eve')
  await eve.subscribe('spBv1.0/+/NCMD/+')
  /** @returns the commands that follow */
  const publish = (levels: string, payload: Buffer, flags = {}) =>
    received(eve.publish(`spBv1.0/g/${levels}`, payload, flags))
  return { site, publish }
}

test.each(['rules', 'tenants'] as const)('the request follows the specification, with %s', async (scheme) => {
  const { publish } = await start(true, scheme)
  const [command] = await publish('DDATA/n/d', data(1))
  expect(command).toMatchObject({ topic: 'spBv1.0/g/NCMD/n', qos: 0, retain: false })
  const timestamp = expect.toSatisfy((ms: number) => ms > 1e12) as number
  expect(decoded(command!.payload as Buffer)).toEqual({
    timestamp,
    metrics: [{ name: 'Node Control/Rebirth', timestamp, datatype: 11, booleanValue: true }],
  })
})

const selfContained = { name: 'new', datatype: 3, intValue: 1 }

test.each<[string, Buffer, number, object?]>([
  ['a known alias', data(1), 0],
  ['a new metric with its name and type', encoded({ seq: 1, metrics: [{ alias: 1 }, selfContained] }), 0],
  ['a gap before metrics with names', encoded({ seq: 5, metrics: [selfContained] }), 0],
  ['an invalid payload', Buffer.of(0xff), 0],
  ['a retained message', data(5), 0, { retain: true }],
  ['a gap', data(5), 1],
  ['an alias that the birth lacks', encoded({ seq: 1, metrics: [{ alias: 1 }, { alias: 2 }] }), 1],
])('requests after %s', async (_, payload, count, flags) => {
  const { publish } = await start(true)
  await publish('NBIRTH/n', birth(0, 'a'))
  expect(await publish('NDATA/n', payload, flags)).toHaveLength(count)
})

test('each edge node gets one request in 30 seconds', async () => {
  const { site, publish } = await start(true)
  const counts: number[] = []
  for (const step of ['NDATA/n', 'DDATA/n/d', 'NDATA/m', 29, 'NDATA/n', 2, 'NDATA/n', 'NDATA/n'])
    if (typeof step === 'number') await site.clock.advance(`${step}s`)
    else counts.push((await publish(step, data(1))).length)
  expect(counts).toEqual([1, 0, 1, 0, 1, 0])
})

test('the data of another client causes no request while the edge node is connected', async () => {
  const { site, publish } = await start(true)
  await publish('NBIRTH/n', birth(0, 'a'))
  const other = await site.connect('eve', { clientId: 'other' })
  await other.subscribe('spBv1.0/+/NCMD/+')
  expect(await received(other.publish('spBv1.0/g/NDATA/n', data(1)))).toEqual([])
})

test('nothing is requested by default', async () => {
  expect(await (await start(undefined)).publish('NDATA/n', data(1))).toEqual([])
})

test('only Sparkplug has the setting', () => {
  const file = JSON.stringify({ formats: [{ filter: '#', format: 'cbor', requestRebirth: true }] })
  expect(() => load({ file })).toThrow('requestRebirth is only valid with the sparkplug format')
})

test('an output names the topic and the setting for five minutes after one unknown alias', () => {
  let nowMs = 0
  const outcomes = new RecentOutcomes({ clock: { now: () => nowMs } as Clock, log: silentLog })
  const context = { when: compileExpression('size(payload.metrics) > 0'), log: silentLog, outcomes }
  const draft = new Draft({} as Batch, { stream: 's', generation: 0, offset: 0, atMs: 0 }, context)
  const record = recordOf(data(1), { topic: 'spBv1.0/g/NDATA/n', decoded: new DecodedPayload(sparkplugFormat) })
  draft.add(record, false, 0)
  expect(outcomes.warning).toMatch(/spBv1.0\/g\/NDATA\/n .*requestRebirth: true/)
  nowMs = 300_000
  expect(outcomes.warning).toBeUndefined()
})
