import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { createBroker } from '../../../src/index.ts'
import { Godwit, godwit } from '../../cli/godwit.ts'
import { shell } from '../../cli/destinations.ts'
import type { TestBroker } from '../../support/broker.ts'
import { Cluster } from '../../support/cluster.ts'
import { freePort, godwit as godwitProcess, temporary } from '../../support/program.ts'
import { RawClient } from '../../support/raw.ts'
import { startPostgres } from './server.ts'

const slow = { timeout: 180_000 }
const patient = { timeout: 60_000, interval: 200 }
const password = 'pass/word-1'

/** A broker that logs in to the database with a password, and commands for it, in which `~` is its folder. */
async function replicated() {
  const postgres = await startPostgres()
  await postgres.query(`create role mqtt superuser login password '${password}'`)
  const url = postgres.url.replace('godwit@', `mqtt:${encodeURIComponent(password)}@`)
  const folder = temporary()
  const [data, file, port] = [join(folder, 'data'), join(folder, 'godwit.yaml'), await freePort()]
  const config = {
    listeners: [{ url: `tcp://127.0.0.1:${port}` }],
    admin: { listen: '127.0.0.1:0' },
    replica: { url, timeoutSeconds: 2 },
    durabilityByTopic: [{ filter: 'local', durability: 'fsync' }],
  }
  writeFileSync(file, stringify(config))
  const env = { GODWIT_DURABILITY: '', GODWIT_CONFIG: file, GODWIT_DATA: data }
  const run = shell(async (args) => {
    const result = await godwit(
      args.map((arg) => arg.replace(/^~/, folder)),
      { env },
    )
    expect(result.out + result.err).not.toContain('word-1')
    return result
  })
  const until = (state: string) => expect.poll(() => run('replica status'), patient).toContain(`broker\t${state}`)
  const start = async () => {
    const broker = new Godwit(['start'], { env })
    const stop = async (): Promise<void> => {
      broker.signal('SIGTERM')
      await broker.code
      expect(broker.out.text + broker.err.text).not.toContain('word-1')
    }
    onTestFinished(stop)
    await Promise.race([broker.out.until('Try it'), broker.code])
    expect(broker.out.text, broker.err.text).toContain('/postgres, schema godwit, durability replicated')
    await until('replicating')
    return { broker, stop }
  }
  const started = await start()
  const client = await RawClient.connect({ port } as TestBroker, 5, {
    clientId: 'c',
    properties: { requestProblemInformation: true },
  })
  const retain = (topic: string) => {
    client.publish(topic, 'the payload', { qos: 1, messageId: 1, retain: true })
    return client.expect('puback')
  }
  return { postgres, url, folder, data, env, run, until, start, retain, ...started }
}

test('classes, an outage and a replacement are reported', slow, async () => {
  const { postgres, folder, env, run, until, retain, broker } = await replicated()
  expect((await retain('a')).properties).toEqual({ userProperties: { durability: 'replicated' } })
  expect((await retain('local')).properties).toEqual({ userProperties: { durability: 'fsync' } })
  expect((await godwit(['why', 'c', 'a', '--from', 'c', '--qos', '1'], { env })).out).toContain('replicated: ')
  expect(await run('config show')).toContain('durability\treplicated')
  expect((await godwit(['replica', 'status'], { env })).err).toContain(
    'warning: the database has no synchronous standby',
  )
  expect((await godwit(['doctor'], { env })).out).toMatch(/warning\treplica\t.*no synchronous standby/)
  const bundle = join(folder, 'bundle.json')
  await godwit(['doctor', '--bundle', bundle], { env })
  expect(readFileSync(bundle, 'utf8')).toContain('replica.url')
  expect(readFileSync(bundle, 'utf8')).not.toContain('word-1')

  await postgres.query('alter role mqtt nologin')
  await postgres.query("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'mqtt'")
  await until('unreachable')
  expect(await retain('b')).toMatchObject({
    reasonCode: 0x97,
    properties: { reasonString: 'the replica is unreachable' },
  })
  expect(await run('status')).toContain('\treplica\tunreachable')
  expect(await run('metrics replica --prometheus')).toContain('godwit_replica_state{state="unreachable"} 1')
  expect(await run('replica verify', 1)).toContain('the replica cannot be used')
  expect(await run('start --data ~/other', 1)).toContain('/postgres: the replica cannot be used')
  await postgres.query('alter role mqtt login')
  await until('replicating')

  expect(await run('start --data ~/other', 1)).toContain('in use by a running broker')
  await postgres.query('alter role mqtt nologin')
  await postgres.query("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'mqtt'")
  const second = await createBroker({
    listen: 'tcp://127.0.0.1:0',
    data: join(folder, 'second'),
    replica: postgres.url,
  })
  onTestFinished(() => second.close())
  await postgres.query('alter role mqtt login')
  expect(await broker.code).toBe(1)
  expect(broker.err.text).toContain('this broker was replaced: another process has taken over')
})

test('verify finds changed and missing data, and rebuild repairs it', slow, async () => {
  const { postgres, folder, data, run, until, retain } = await replicated()
  await retain('a')
  await retain('b')
  const besideFile = await godwitProcess(['replica', 'verify'], { cwd: folder, env: { GODWIT_DATA: data } }).ended()
  expect(besideFile.out, besideFile.err).toContain('and match')
  const where = "where position('the payload'::bytea in bytes) > 0"
  for (const [change, found] of [
    [
      `update godwit.replica_chunks set bytes = overlay(bytes placing 'X' from position('the payload'::bytea in bytes)) ${where}`,
      'differs from the file in',
    ],
    [`delete from godwit.replica_chunks ${where}`, 'is missing part of'],
  ] as const) {
    await postgres.query(change)
    expect(await run('replica verify', 1)).toContain(found)
    await run('replica rebuild')
    await until('replicating')
    expect(JSON.parse(await run('replica verify --json'))).toMatchObject({ sound: true, retained: 2 })
  }
})

test('a broker starts from a backup after its copy is deleted', slow, async () => {
  const { folder, data, run, retain, start, stop } = await replicated()
  await retain('a')
  const [backup] = (await run('backup create ~/backups')).split('\n')
  expect(readdirSync(join(backup!, 'data'))).not.toContain('replica-id')
  await retain('b')
  expect(await run('replica rm --yes', 5)).toContain('is in use')
  await stop()
  expect(await run(`restore ${backup!.replace(folder, '~')} --replace --yes`)).toContain('godwit replica rm')
  expect(existsSync(join(data, 'replica-id'))).toBe(false)
  expect(await run('start', 1)).toContain('belongs to another data directory')
  expect(await run('replica rm', 2)).toContain('--yes')
  expect(await run('replica rm --node z', 4)).toContain('--node: broker')
  expect(JSON.parse(await run('replica verify --json'))).toMatchObject({ retained: 2, comparedBytes: 0 })
  await run('replica rm --yes')
  await start()
  expect(JSON.parse(await run('replica verify --json'))).toMatchObject({ retained: 1 })
})

test('a stand-in is listed, and ends when it leaves the cluster', { ...slow, tags: ['full'] }, async () => {
  const env = { GODWIT_REPLICA: (await startPostgres()).url }
  const cluster = await Cluster.start(['a', 'b', 'c'], undefined, [], env)
  const on = (node: string) => shell((args) => godwit(args, { env: { ...env, GODWIT_DATA: cluster.node(node).data } }))
  const a = on('a')
  await a('queues add jobs --node c')
  await a('replica rebuild --node c')
  await expect.poll(() => a('replica status'), patient).toContain('c\treplicating')
  await cluster.node('c').kill()
  await expect.poll(() => a('replica status'), patient).toMatch(/^c\treplicating.*\t[ab]$/m)
  expect(await a('replica rm --node c --yes', 5)).toContain('cluster leave --node c')

  const other = on(/^c\t.*\ta$/m.test(await a('replica status')) ? 'b' : 'a')
  await expect.poll(() => other('queues ls --no-headers'), patient).toMatch(/^[^\n]*jobs\t[^\n]*\t[ab]\t0\n?$/)
  expect(await other('cluster leave --node c --yes')).toContain('has left the cluster')
  await expect.poll(() => a('replica status'), patient).toContain('c\toffline')
  await expect.poll(() => other('cluster status'), patient).toMatch(/^c\t.*left/m)
  // The alarm stays until the failed node returns or is evicted.
  await expect.poll(() => a('status'), patient).toContain('stand-in')
  await a('cluster evict c --yes')
  await expect.poll(() => a('status'), patient).not.toContain('stand-in')
  await a('replica rm --node c --yes')
})
