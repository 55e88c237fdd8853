import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createBroker, ReplicaError } from '../../../src/index.ts'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { freePort, godwit, root, temporary } from '../../support/program.ts'
import { Broker } from './broker.ts'
import { Link } from './link.ts'
import { Load } from './load.ts'
import { binaries, startPostgres, unprivileged } from './server.ts'

test(
  'a single broker loses nothing when it is restarted, loses its disk, or is replaced while it is frozen',
  { tags: ['full'] },
  async () => {
    const { url } = await startPostgres()
    const [old, next] = [new Broker('old', { url }), new Broker('next', { url })]
    await old.startFirst()
    const load = new Load([old], 1)
    await load.start()
    for (const losesDisk of [false, true]) {
      await old.kill(losesDisk)
      await old.start()
      await load.progress()
    }
    old.program.signal('SIGSTOP')
    await next.start()
    old.program.signal('SIGCONT')
    const { code, err } = await old.program.ended()
    expect(code).not.toBe(0)
    expect(err).toContain('this node was replaced')
    // As when the host name of the broker gets the new address.
    old.port = next.port
    await load.progress()
    await load.verify()
    next.program.signal('SIGTERM')
    expect(await next.program.code).toBe(0)
  },
)

test('a broker in a program is replaced only after it has lost its lease, and then emits `failed`', async () => {
  const { url, port } = await startPostgres()
  const link = await Link.to(port)
  const start = async (replica = url) => {
    const broker = await createBroker({ listen: 'tcp://127.0.0.1:0', data: temporary(), replica })
    onTestFinished(() => broker.close().catch(() => {}))
    return broker
  }
  const old = await start(url.replace(`127.0.0.1:${port}`, link.address))
  const failed = new Promise<{ error: Error }>((resolve) => old.on('failed', resolve))
  await expect(start()).rejects.toThrow('in use by a running broker')
  link.cut()
  await start()
  link.restore()
  expect((await failed).error).toBeInstanceOf(ReplicaError)
})

test('a new node does not take the copy of an equally named node of another cluster', async () => {
  const { url, query } = await startPostgres()
  const [ours, theirs] = [join(temporary(), 'key'), join(temporary(), 'key')]
  await Promise.all([initCluster(ours), initCluster(theirs)])
  const nodeOf = (node: string, cluster: object) =>
    new Broker(node, { url }, { cluster: { node, listen: '127.0.0.1:0', ...cluster } })
  const refusal = 'the replica of "a" belongs to another cluster'
  const owner = nodeOf('a', { directory: ours })
  await owner.startFirst()
  const seed = `127.0.0.1:${await freePort()}`
  const issuer = nodeOf('b', { directory: theirs, listen: seed })
  await issuer.start()
  const joinToken = (await godwit(['cluster', 'token', '--cluster', theirs]).ended()).out.trim()
  await expect(nodeOf('a', { joinToken, join: [seed] }).start()).rejects.toThrow(refusal)
  await issuer.kill(false)
  await owner.kill(true)
  const stranger = nodeOf('a', { directory: theirs })
  await expect(stranger.start()).rejects.toThrow(refusal)
  expect(await query("select epoch::int from godwit.replica_copies where node = 'a'")).toEqual([{ epoch: 1 }])

  // The manual's statement for a cluster whose key is lost.
  await query(
    /^(update godwit\.replica_copies .*)$/m.exec(
      readFileSync(join(root, 'docs/reference/replication.md'), 'utf8'),
    )![1]!,
  )
  await stranger.start()
  expect(stranger.program.err.text).toContain('restoring the data directory from the replica')
})

test('the file `restored` in an empty data directory sets the gap of the streams', async () => {
  const { url } = await startPostgres()
  const broker = new Broker('broker', { url }, { streams: { history: { filter: 'log/#' } } })
  const client = (...args: string[]) => godwit([...args, '-h', '127.0.0.1', '-p', String(broker.port)]).ended()
  const publish = async (text: string) =>
    expect((await client('pub', '-q', '1', '-t', 'log/a', '-m', text)).code).toBe(0)
  const earliest = ['-D', 'subscribe', 'user-property', 'stream-offset', 'earliest']
  await broker.startFirst()
  await publish('before')
  await broker.kill(true)
  mkdirSync(broker.data)
  writeFileSync(join(broker.data, 'restored'), 'stream-gap=1000\n')
  await broker.start()
  await publish('after')
  const { out } = await client('sub', '-t', '$stream/history', '-C', '2', '-F', '%P %p', ...earliest)
  expect(out).toMatch(/stream-offset:0\b.* before\n.*stream-offset:1001\b.* after\n/)
})

test.each(['reject', 'continue'])(
  'the copy is complete after an outage with whenUnreachable: %s',
  { tags: ['full'] },
  async (whenUnreachable) => {
    const link = await Link.to((await startPostgres()).port)
    const broker = new Broker('broker', {
      url: `postgres://godwit@${link.address}/postgres`,
      whenUnreachable,
      timeoutSeconds: 2,
    })
    await broker.startFirst()
    const load = new Load([broker], 2)
    await load.start()
    const { err } = broker.program
    link.cut()
    await err.until('the replica is unreachable')
    if (whenUnreachable === 'continue') await load.progress()
    link.restore()
    await err.until('the replica is reachable again')
    await load.progress()
    await broker.kill(true)
    await broker.start()
    await load.progress()
    await load.verify()
  },
)

test('an old dump does not replace a newer directory, and a continued one is refused', async () => {
  const { url, folder } = await startPostgres()
  const tool = async (name: string, ...args: string[]) =>
    expect(await unprivileged(join(binaries, name), ['-d', url, ...args], folder).ended()).toMatchObject({ code: 0 })
  const restoreDump = () => tool('pg_restore', '--clean', 'dump')
  /** Retains a message in a broker on the directory. @returns the topics of all retained messages */
  const retain = async (data: string, topic: string): Promise<string[]> => {
    const broker = await createBroker({ listen: 'tcp://127.0.0.1:0', data, replica: url })
    try {
      await broker.retained.set(topic, 'x')
      return (await broker.retained.list()).items.map(({ topic }) => topic).sort()
    } finally {
      await broker.close()
    }
  }
  const [first, second, third] = [temporary(), temporary(), temporary()]
  await retain(first, 'a')
  await tool('pg_dump', '-Fc', '-f', 'dump')
  await retain(second, 'b')
  await restoreDump()
  expect(await retain(second, 'c')).toEqual(['a', 'b', 'c'])
  await restoreDump()
  expect(await retain(third, 'd')).toEqual(['a', 'd'])
  await expect(retain(second, 'e')).rejects.toThrow('have diverged')
})
