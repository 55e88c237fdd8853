import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { adminMethods } from '../../../src/admin/methods.ts'
import { partsOf } from '../../outputs/bridges/kit.ts'
import { startBroker, temporaryFolder } from '../../support/broker.ts'
import { eventually } from '../../support/stored-outputs.ts'
import { startPostgres } from './server.ts'

const upTo = (end: number, from = 0): number[] => Array.from({ length: end - from }, (_, n) => from + n)
const isBad = (n: number): boolean => n % 10 === 3

/** A broker that writes the numbers of its messages to a table, which at first rejects those that are `isBad`. */
async function start(source: 'buffer' | 'stream', settings: object = {}) {
  const { url, query } = await startPostgres()
  await query('create table t (n int constraint good check (n % 10 <> 3))')
  const output = { to: url, table: 't', columns: { n: 'payload.n' }, ...settings }
  const config = partsOf(
    source === 'buffer'
      ? { outputs: { out: { ...output, filter: 'a' } } }
      : { streams: { s: { filter: 'a' } }, outputs: { out: { ...output, stream: 's' } } },
  )
  const data = temporaryFolder()
  let { node } = await startBroker({ data, config })
  const admin = adminMethods(() => node.api)
  const whileStopped = async (change: () => void): Promise<void> => {
    await node.close()
    change()
    ;({ node } = await startBroker({ data, config }))
    await eventually(() => admin.outputs.get('out')).toMatchObject({ state: 'paused' })
  }
  const publishText = (text: string): void =>
    void node.broker.inject({ topic: 'a', payload: Buffer.from(text), qos: 1, retain: false })
  const publish = (numbers: readonly number[], pad = ''): void => {
    for (const n of numbers) publishText(JSON.stringify({ n, pad }))
  }
  let marks = 0
  /** A negative number is the last message, so all others have had their turn. */
  const send = async (): Promise<void> => {
    await admin.outputs.resume('out')
    const mark = --marks
    publish([mark])
    await eventually(() => query(`select from t where n = ${mark}`)).toHaveLength(1)
  }
  /** @returns restores a backup in which the messages wait */
  const backUp = async (numbers: readonly number[]): Promise<() => Promise<void>> => {
    await eventually(() => admin.outputs.pause('out')).toMatchObject({ state: 'paused' })
    publish(numbers)
    const copy = temporaryFolder()
    await whileStopped(() => cpSync(data, copy, { recursive: true }))
    return () =>
      whileStopped(() => {
        rmSync(data, { recursive: true })
        cpSync(copy, data, { recursive: true })
        writeFileSync(join(data, 'restored'), '')
      })
  }
  const rows = async (): Promise<unknown[]> =>
    (await query('select n from t where n >= 0 order by n')).map(({ n }) => n)
  const letters = async (): Promise<number> => (await admin.deadLetters.list({ limit: 1000 })).items.length
  return { admin, query, publish, publishText, send, backUp, rows, letters }
}

test.each(['buffer', 'stream'] as const)(
  'after each restore of a %s, a message is one row or a dead letter',
  async (source) => {
    const { query, send, backUp, rows, letters } = await start(source)
    await send()
    const restoreFirst = await backUp(upTo(50))
    await send()
    const restoreSecond = await backUp(upTo(100, 50))
    await send()
    await query('alter table t drop constraint good')
    const good = upTo(100).filter((n) => !isBad(n))
    for (const [restore, expected] of [
      [restoreFirst, 5],
      [restoreFirst, 5],
      [restoreSecond, 10],
      [restoreFirst, 5],
    ] as const) {
      await restore()
      await send()
      expect([await rows(), await letters()]).toEqual([good, expected])
    }
  },
)

test('messages that a restored copy has sent are not sent again, and a replayed one is no dead letter again', async () => {
  const { admin, query, send, backUp, rows, letters } = await start('buffer')
  const restore = await backUp(upTo(50))
  await restore()
  await send()
  await query('alter table t drop constraint good')
  await admin.deadLetters.replay({ all: true })
  await send()
  await restore()
  await send()
  expect([await rows(), await letters()]).toEqual([upTo(50), 0])
})

test('what the lost store has dropped becomes dead letters', async () => {
  const { admin, publish, send, backUp, rows, letters } = await start('buffer', {
    maxBytes: 1_048_576,
    overflow: 'drop-oldest',
  })
  await send()
  const restore = await backUp([0, 1, 2])
  publish(Array<number>(30).fill(-100), 'x'.repeat(100_000))
  await expect.poll(async () => (await admin.outputs.get('out'))?.dropped).toBeGreaterThan(10)
  await send()
  await restore()
  await send()
  expect([await rows(), await letters()]).toEqual([[], 3])
})

test.each([
  ['payload.n', '', { rows: 1, letters: 1 }],
  ['payload.n.orValue(null)', '', { rows: 2, letters: 0 }],
  ['payload.n', 'alter table t add godwit_extra jsonb', { rows: 2, letters: 0 }],
])('a renamed field makes no row without data (%s; %s)', async (n, change, expected) => {
  const { admin, query, publishText, send, letters } = await start('buffer', { columns: { n } })
  await eventually(() => admin.outputs.pause('out')).toMatchObject({ state: 'paused' })
  if (change) await query(change)
  for (const text of ['{"number":1}', '{"n":null,"other":1}']) publishText(text)
  await send()
  expect({ rows: (await query('select from t where n is null')).length, letters: await letters() }).toEqual(expected)
})
