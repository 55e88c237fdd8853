import { expect, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { eventually } from '../../support/stored-outputs.ts'
import { startPostgres } from './server.ts'

const columns = { temp: 'payload.temp', hum: 'payload.hum' }
const before = { temp: 21, hum: 40, rssi: -70 }
const after = { temperature: 21.5, hum: 40, rssi: -70 }
const event = { event: 7, hum: 40 }
const large = { note: 'x'.repeat(10_000) }

/** A payload, whether it becomes a dead letter, and its topic. */
type Step = readonly [payload: object, isRejected?: boolean, topic?: string]

const steady: Step[] = [[before], [before]]
const times = (count: number, step: Step): Step[] => Array<Step>(count).fill(step)

async function start(to: string, settings: object = {}, data = temporaryFolder()) {
  const out = { to, filter: '+', table: 't', columns, ...settings }
  const { outputs } = new AuthFiles().config(JSON.stringify({ outputs: { out } }))
  const { node } = await startBroker({ data, config: { outputs } })
  const admin = adminMethods(() => node.api)
  const letters = async () => (await admin.deadLetters.list()).items
  const send = async (steps: readonly Step[]): Promise<void> => {
    const known = (await letters()).length
    for (const [payload, , topic = 'a'] of steps)
      node.broker.inject({ topic, payload: Buffer.from(JSON.stringify(payload)), qos: 1, retain: false })
    await eventually(async () => (await admin.outputs.get('out'))?.lagMessages).toBe(0)
    await eventually(letters).toHaveLength(known + steps.filter(([, isRejected]) => isRejected).length)
  }
  return { node, admin, data, letters, send }
}

test.for<[string, Step[], object?]>([
  ['a renamed field', [...steady, [after, true], [after, true], [before, false, 'b'], [after, true, 'new']]],
  ['a name without any likeness', [...steady, [{ t1: 21, hum: 40 }, true]]],
  ['a field that has moved', [...steady, [{ air: { temp: 21 }, hum: 40 }, true]]],
  ['a large payload', [...times(2, [{ ...before, ...large }]), [{ ...after, ...large }, true]]],
  ['a second update after a rollback', [...steady, ...times(10, [after, true]), [before], [after, true]]],
  ['an optional field', [...steady, [{ hum: 40, rssi: -70 }], [after]]],
  ['a further field', [...steady, [{ ...before, co2: 400 }], [{ hum: 40, co2: 400 }]]],
  ['a failed sensor', [...steady, [{ temp: null, hum: 40, error: 5 }], [{ hum: 40, fault: 'timeout' }]]],
  ['another kind of device', [...steady, ...times(3, [event, false, 'b'])]],
  [
    'another kind of message',
    [...steady, [event, true], [before], [event], ...times(2, [before, false, 'b']), [event, false, 'b']],
  ],
  [
    'a field that is declared optional',
    [...steady, [after]],
    { columns: { ...columns, temp: 'payload.temp.orValue(null)' } },
  ],
  ['a field with a default', [...steady, [after]], { columns: { ...columns, temp: 'payload.temp.orValue(0)' } }],
  ['the extra column', [...steady, [after]], { table: 'wide' }],
  [
    'a renamed field of elements',
    [...times(2, [[before, { hum: 1 }]]), [[{ hum: 1 }, after], true]],
    { each: 'payload', columns: { temp: 'item.temp', hum: 'item.hum' } },
  ],
])('%s', async ([, steps, settings]) => {
  const { url, query } = await startPostgres()
  await query('create table t (temp float8, hum float8); create table wide (like t, godwit_extra jsonb)')
  await (await start(url, settings)).send(steps)
  const rows = steps.flatMap(([payload, isRejected]) => (isRejected ? [] : payload))
  await eventually(() => query('select from t union all select from wide')).toHaveLength(rows.length)
})

test('a renamed field is rejected after a restart, and replayed once a column reads it', async () => {
  const { url, query } = await startPostgres()
  await query('create table t (temp float8, hum float8)')
  const first = await start(url)
  await first.send([...steady, [after, true]])
  expect(JSON.stringify(await first.letters())).toContain('read payload.temp.orValue(payload.temperature)')
  await first.node.close()
  const second = await start(url, {}, first.data)
  await second.send([[after, true]])
  await second.node.close()
  const temp = 'payload.temp.orValue(payload.temperature)'
  const { admin } = await start(url, { columns: { ...columns, temp } }, first.data)
  await admin.deadLetters.replay({ output: 'out' })
  await eventually(() => query('select temp from t order by 1')).toEqual([21, 21, 21.5, 21.5].map((temp) => ({ temp })))
})
