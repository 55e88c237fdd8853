import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { alarmsOf, type NodeAlarm } from '../../../src/admin/api/alarm-kinds.ts'
import type { BrokerStatus } from '../../../src/admin/api/status.ts'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { freePort, temporary } from '../../support/program.ts'
import { Broker } from './broker.ts'
import { Link } from './link.ts'
import { startPostgres } from './server.ts'

/** Nodes a, b and c, and a second machine that is also called b and has not started. */
async function startSite() {
  const { url: direct, port, query } = await startPostgres()
  const link = await Link.to(port)
  const url = direct.replace(`127.0.0.1:${port}`, link.address)
  const directory = join(temporary(), 'cluster')
  await initCluster(directory)
  const addresses: string[] = []
  while (addresses.length < 4) addresses.push(`127.0.0.1:${await freePort()}`)
  const machine = (node: string, at: number) =>
    new Broker(node, { url }, { cluster: { directory, node, listen: addresses[at], join: addresses.slice(0, 3) } })
  const [a, b, c] = [machine('a', 0), machine('b', 1), machine('c', 2)]
  await Promise.all([a, b, c].map((node) => node.startFirst()))
  const status = async () => JSON.parse((await a.command('status', '--json')).out) as BrokerStatus
  return {
    a,
    b,
    addresses,
    link,
    addressInReplica: async (node: string) =>
      (await query(`select address from godwit.replica_copies where node = '${node}'`))[0]?.['address'],
    second: machine('b', 3),
    alarms: async (): Promise<NodeAlarm[]> =>
      alarmsOf(await status()).filter(({ alarm }) => alarm === 'node-displaced'),
    running: async (): Promise<string[]> =>
      (await status()).nodes.flatMap(({ node, standInOn }) => (standInOn === undefined ? node : [])).sort(),
  }
}

test.for(['undone', 'accepted'])('a displacement raises an alarm until it is %s', async (outcome) => {
  const { a, b, second, addresses, link, addressInReplica, alarms, running } = await startSite()
  await expect(second.start()).rejects.toThrow('in use by a running broker')
  link.cut(b.program.pid)
  const started = second.start()
  await expect.poll(() => addressInReplica('b')).toBe(addresses[3])
  link.restore()
  await started
  expect(await b.program.code).not.toBe(0)
  await expect.poll(running).toEqual(['a', 'b', 'c'])
  const raised = await alarms()
  expect(raised.map(({ node, names }) => [node, names?.node]).sort()).toEqual([
    ['a', 'b'],
    ['c', 'b'],
  ])
  for (const named of [addresses[1], addresses[3]]) expect(raised[0]!.text).toContain(named)

  second.program.signal('SIGTERM')
  await second.program.code
  await expect.poll(async () => (await a.command('cluster', 'status')).out).toContain('taken-over')
  await (outcome === 'undone' ? b : second).start()
  await expect.poll(running).toEqual(['a', 'b', 'c'])
  await expect.poll(alarms).toEqual([])
})

test('status marks a crashed node while its stand-in serves', async () => {
  const { a, b } = await startSite()
  await b.kill(false)
  const status = () => a.command('status')
  await expect.poll(status).toMatchObject({
    out: expect.stringMatching(/^b\t.*\t[ac]$/m) as unknown,
    err: expect.stringMatching(/node b has stopped or failed: .* stand-in on node [ac]/) as unknown,
  })
})

test('restarts and the replacement of a lost machine are no displacement', async () => {
  const { a, b, second, alarms, running } = await startSite()
  for (const [signal, next] of [
    ['SIGTERM', b],
    ['SIGKILL', b],
    ['SIGKILL', second],
  ] as const) {
    b.program.signal(signal)
    await b.program.code
    if (next === second) rmSync(b.data, { recursive: true })
    await next.start()
    await expect.poll(running).toEqual(['a', 'b', 'c'])
    expect(await alarms()).toEqual([])
  }
  expect(a.program.err.text).not.toContain('node-displaced')
})
