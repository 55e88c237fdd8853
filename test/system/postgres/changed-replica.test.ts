import { readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { listening } from '../../../src/base/platform/net/sockets.ts'
import { godwit, Program, temporary } from '../../support/program.ts'
import type { Broker } from './broker.ts'
import { startNodes } from './nodes.ts'
import { binaries, startPostgres } from './server.ts'

async function stop({ program }: Broker): Promise<void> {
  program.signal('SIGTERM')
  expect(await program.code).toBe(0)
}

test('nodes that were stopped one by one accept only a dump from after their stop, which loses nothing', async () => {
  const { port, url, query } = await startPostgres()
  const brokers = (await startNodes([port])).map(({ broker }) => broker)
  const [a, b, c] = brokers as [Broker, Broker, Broker]
  const cwd = temporary()
  const tool = async (name: string, file: string, ...args: string[]) =>
    expect(await new Program(join(binaries, name), [...args, '--file', file, url], { cwd }).code).toBe(0)
  const dump = (file: string) => tool('pg_dump', file, '--schema', 'godwit', '--no-owner')
  const restore = async (file: string) => {
    await query('drop schema godwit cascade')
    await tool('psql', file, '--single-transaction', '--set', 'ON_ERROR_STOP=1')
  }
  const client = (broker: Broker, ...args: string[]) =>
    godwit([...args, '-h', '127.0.0.1', '-p', String(broker.port), '-q', '1', '-t', 'x']).ended()
  const session = ['sub', '-i', 'device', '--disable-clean-session']
  expect((await client(c, ...session, '-E')).code).toBe(0)

  await dump('before')
  await stop(c)
  await expect.poll(() => a.program.err.text + b.program.err.text, { timeout: 60_000 }).toContain('has taken over')
  await dump('between')
  expect((await client(b, 'pub', '-m', 'kept')).code).toBe(0)
  await Promise.all([a, b].map(stop))
  await dump('after')
  for (const [file, broker] of [
    ['before', c],
    ['between', a],
  ] as const) {
    await restore(file)
    await expect(broker.start()).rejects.toThrow()
    expect((await broker.program.ended()).err).toContain('replica has changed')
  }
  await restore('after')
  await Promise.all(brokers.map((broker) => broker.start()))
  expect((await client(c, ...session, '-C', '1')).out).toBe('kept\n')
})

test('a node that has crashed starts only with a replica that knows it, and a drained one needs none', async () => {
  const { port, url, query } = await startPostgres()
  const [a, b, c] = (await startNodes([port])).map(({ broker }) => broker) as [Broker, Broker, Broker]
  const startWith = (broker: Broker, replica: object | undefined) => {
    const file = join(broker.data, '..', 'godwit.yaml')
    writeFileSync(file, JSON.stringify({ ...(JSON.parse(readFileSync(file, 'utf8')) as object), replica }))
    return broker.start()
  }
  const expectRefusal = async (replica: object | undefined) => {
    await expect(startWith(a, replica)).rejects.toThrow()
    expect((await a.program.ended()).err).toContain('replica has changed')
  }
  expect((await c.command('replica', 'forget', '--yes')).err).toContain('stop it first')
  expect((await c.command('cluster', 'drain')).code).toBe(0)
  expect(await c.program.code).toBe(0)

  await a.kill(false)
  await expect.poll(() => b.program.err.text, { timeout: 60_000 }).toContain('has taken over')
  expect((await b.command('cluster', 'evict', 'a', '--yes')).err).toContain('a does not need to be evicted')
  await expectRefusal(undefined)
  await expectRefusal({ url, schema: 'other' })

  // Another address of the same database is no change, also if no stand-in has continued the copy.
  await startWith(a, { url })
  await b.kill(false)
  await a.kill(false)
  await startWith(a, { url: `${url}?application_name=other` })
  await a.kill(false)
  await query('drop schema godwit cascade')
  await expectRefusal({ url: `${url}?application_name=other` })
  expect((await a.command('replica', 'forget', '--yes')).code).toBe(0)
  await Promise.all([a.start(), startWith(c, undefined)])
})

test('a stopped node leaves its stand-in alone if its replica has changed or its port is used', async () => {
  const { port, url, query } = await startPostgres()
  const { broker } = (await startNodes([port]))[0]!
  const file = join(broker.data, '..', 'godwit.yaml')
  const config = JSON.parse(readFileSync(file, 'utf8')) as object
  const startWith = (changes: object) => {
    writeFileSync(file, JSON.stringify({ ...config, ...changes }))
    return broker.start()
  }
  const copy = () => query(`select epoch::int, stand_in is null as own from godwit.replica_copies where node = 'a'`)
  const other = createServer()
  await listening(other, { host: '127.0.0.1', port: 0 })
  onTestFinished(() => void other.close())
  const usedPort = (other.address() as AddressInfo).port

  await stop(broker)
  await expect.poll(copy, { timeout: 60_000 }).toEqual([{ epoch: 2, own: false }])
  for (const [changes, text] of [
    [{ replica: undefined }, 'replica has changed'],
    [{ replica: { url, schema: 'other' } }, 'replica has changed'],
    [{ listeners: [{ url: `tcp://127.0.0.1:${usedPort}` }] }, String(usedPort)],
  ] as const) {
    await expect(startWith(changes)).rejects.toThrow()
    expect((await broker.program.ended()).err).toContain(text)
  }
  expect(await copy()).toEqual([{ epoch: 2, own: false }])

  // Another address of the same database is no change.
  await startWith({ replica: { url } })
  expect(await copy()).toEqual([{ epoch: 3, own: true }])
  await stop(broker)
  expect((await broker.command('replica', 'forget')).err).toContain('--yes')
  expect((await broker.command('replica', 'forget', '--yes')).code).toBe(0)
  expect((await broker.command('replica', 'forget', '--yes')).code).toBe(4)
  await startWith({ replica: undefined })
})
