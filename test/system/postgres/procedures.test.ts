// Each procedure that the manual gives for a cluster, as a person follows it while devices publish.
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { DefaultFleet } from '../../support/default-fleet.ts'
import { Load } from '../../support/load.ts'
import { main, startGodwit, temporary } from '../../support/program.ts'
import { buildRelease, hasRelease, previousRelease } from '../../support/releases.ts'
import { Link } from './link.ts'
import { PatroniGuide } from './patroni-guide.ts'
import { binaries, type Postgres, startPostgres, startStandby, unprivileged } from './server.ts'
import { type Machine, pause, Site } from './site.ts'

type Files = 'equal files' | 'one older file'

interface Procedure {
  readonly name: string
  /** The page in `docs` that describes it. */
  readonly page: string
  readonly follow: (site: Site) => Promise<void>
  /** The variant that runs for every change. */
  readonly inCi?: Files
  readonly needsRelease?: boolean
}

const procedures: readonly Procedure[] = [
  { name: 'restart without a replica', page: 'guides/cluster.md', follow: restartPlain, inCi: 'one older file' },
  { name: 'restart with a replica', page: 'guides/cluster.md', follow: withReplica(restartEach) },
  { name: 'roll out a rule', page: 'guides/cluster.md', follow: withReplica(rollOutRule), inCi: 'equal files' },
  { name: 'add a node and rebalance', page: 'guides/cluster.md', follow: withReplica(addNode) },
  { name: 'add partitions', page: 'guides/partitions.md', follow: withReplica(addPartitions) },
  { name: 'drain a node', page: 'guides/cluster.md', follow: withReplica(drainNode) },
  { name: 'evict and replace without a replica', page: 'guides/cluster.md', follow: replacePlain },
  { name: 'bring a failed node back', page: 'guides/three-nodes.md', follow: withReplica(bringBack) },
  { name: 'replace a lost machine', page: 'guides/three-nodes.md', follow: withReplica(replaceMachine) },
  { name: 'evict after a takeover', page: 'guides/three-nodes.md', follow: withReplica(evictAfterTakeover) },
  { name: 'rotate the key', page: 'reference/cluster.md', follow: withReplica(rotateKey) },
  { name: 'add a replica', page: 'guides/replication.md', follow: addReplica },
  { name: 'move the replica', page: 'guides/replication.md', follow: withReplica(moveReplica) },
  { name: 'change the address of the database', page: 'guides/replication.md', follow: withReplica(changeAddress) },
  { name: 'remove the replica', page: 'guides/replication.md', follow: withReplica(removeReplica) },
  { name: 'promote a standby', page: 'guides/replication.md', follow: promoteStandby },
  { name: 'restore a dump', page: 'reference/replication.md', follow: withReplica(restoreDump) },
  { name: 'restore backups', page: 'guides/backup.md', follow: withReplica(restoreBackups) },
  { name: 'upgrade', page: 'guides/upgrade.md', follow: withReplica(upgrade, previousRelease), needsRelease: true },
  { name: 'go back', page: 'guides/upgrade.md', follow: withReplica(goBack, previousRelease), needsRelease: true },
  { name: 'lose a node with the primary', page: 'guides/patroni.md', follow: loseNodeWithPrimary },
]

for (const { name, page, follow, inCi, needsRelease = false } of procedures)
  for (const files of ['equal files', 'one older file'] as const)
    test.skipIf(needsRelease && !hasRelease(previousRelease))(
      `${name}, with ${files} (${page})`,
      { tags: files === inCi ? [] : ['full'], timeout: 600_000 },
      () => follow(new Site(files === 'equal files' ? undefined : 'b')),
    )

test('the count shows the messages that a broker drops for a sleeping device', async () => {
  const { port } = await startGodwit(undefined, { env: { GODWIT_LIMITS_QUEUE_MESSAGES: '5' } })
  const fleet = await DefaultFleet.start(() => [port], 'sensors')
  await fleet.finish()
  // Each of the four publishers has sent at least two messages.
  const received = (): number | undefined => fleet.losses().find(({ id }) => id === 'sensors-sleeping-0')?.received
  await expect.poll(received).toBeGreaterThan(0)
  expect(received()).toBeLessThanOrEqual(5)
})

interface Scene {
  readonly site: Site
  readonly fleet: DefaultFleet
  readonly postgres: Postgres
  /** The machine at which the publishers begin. */
  readonly a: Machine
  readonly b: Machine
}

function queueWith(partitions: number): object {
  return { queues: { readings: { filter: 'sensors/#', partitions } } }
}

/** Runs the steps in a cluster with a replica and a queue, and counts the messages at the devices and in the queue. */
function withReplica(steps: (scene: Scene) => Promise<void>, release?: string): Procedure['follow'] {
  return async (site) => {
    const postgres = await startPostgres()
    const program = release === undefined ? main : await buildRelease(release)
    const [a, b] = await site.start({ replica: postgres.url, ...queueWith(4) }, program)
    await site.untilReplicating()
    const fleet = await site.startFleet()
    await steps({ site, fleet, postgres, a, b })
    await fleet.addWorker('readings')
    await fleet.verify()
  }
}

/** `Load` also checks the order, and that QoS 2 repeats nothing. */
async function restartPlain(site: Site): Promise<void> {
  const machines = await site.start({})
  const fleet = await site.startFleet()
  const load = await Load.start(machines)
  onTestFinished(() => load.kill())
  await load.untilAcknowledged(100)
  for (const machine of machines)
    await site.restart(machine, () => Promise.all([fleet.untilAttemptFailed(), load.untilAcknowledged(100)]))
  await load.untilAcknowledged(100)
  expect(await load.findErrors()).toEqual([])
  await fleet.verify()
}

function restartEach({ site }: Scene): Promise<void> {
  return site.inTurn((machine) => site.restart(machine))
}

/** New devices depend on a rule that only their node has when it restarts. The last restart has equal rules again. */
async function rollOutRule({ site, a, b }: Scene): Promise<void> {
  const update = async (machine: Machine): Promise<void> => {
    machine.allow('meters')
    await machine.godwit('config', 'reload')
  }
  await update(a)
  const meters = await site.startFleet('meters', [a])
  await site.restart(a)
  for (const machine of site.machines.slice(1)) await update(machine)
  await site.restart(b)
  await meters.verify()
}

async function addNode({ site, a }: Scene): Promise<void> {
  const d = await site.add('d', await a.godwit('cluster', 'token', '--cluster', site.directory))
  await d.start()
  const newDevices = await site.startFleet('load', [d, a])
  await site.untilAlive()
  await pause()
  await a.godwit('cluster', 'rebalance')
  await newDevices.verify()
}

function addPartitions({ site }: Scene): Promise<void> {
  return site.inTurn((machine) => {
    machine.edit(queueWith(9))
    return machine.godwit('config', 'reload')
  })
}

async function drain(machine: Machine): Promise<void> {
  await machine.godwit('cluster', 'drain')
  expect(await machine.program.code).toBe(0)
  await pause()
}

async function drainNode({ site, a }: Scene): Promise<void> {
  await drain(a)
  site.remove(a)
}

/** The sessions of the lost machine are given up, so the devices are on the other two until it is replaced. */
async function replacePlain(site: Site): Promise<void> {
  const [a, b, c] = await site.start({})
  const fleet = await site.startFleet('sensors', [a, b])
  await c.loseWithDisk()
  await untilState(a, c, 'dead')
  await a.godwit('cluster', 'evict', c.name, '--yes')
  await pause()
  await site.join(c)
  await (await site.startFleet('load', [c, a])).verify()
  await fleet.verify()
}

function untilState(observer: Machine, { name }: Machine, wanted: 'dead' | 'left'): Promise<void> {
  return observer.until(`aware that ${name} is ${wanted}`, ({ nodes }) =>
    nodes.some(({ node, state }) => node === name && state === wanted),
  )
}

async function bringBack({ site, a, b }: Scene): Promise<void> {
  await a.kill()
  await b.until('aware of a stand-in', ({ nodes }) => nodes.some(({ standInOn }) => standInOn !== undefined))
  await pause()
  await site.join(a)
}

/** The new machine has the name of the lost one, and another address. */
async function replaceMachine({ site, a }: Scene): Promise<void> {
  await a.loseWithDisk()
  await pause()
  site.remove(a)
  await site.join(await site.add(a.name))
}

async function evictAfterTakeover({ site, a, b }: Scene): Promise<void> {
  await a.loseWithDisk()
  await pause()
  // A stand-in moves nothing while its host has other rules, so the guide says to update the file.
  await site.updateOlderFile()
  await untilState(b, a, 'left')
  await b.godwit('cluster', 'evict', a.name, '--yes')
  site.remove(a)
}

async function rotateKey(scene: Scene): Promise<void> {
  for (const step of ['prepare', 'switch', 'finish']) {
    await scene.a.godwit('cluster', 'rotate-key', step, '--cluster', scene.site.directory)
    await restartEach(scene)
  }
}

/** Shows that the database has the data of a node. */
async function restoreFromReplica(site: Site): Promise<void> {
  const machine = site.machines[0]!
  await site.untilReplicating()
  await machine.loseWithDisk()
  await site.join(machine)
}

async function addReplica(site: Site): Promise<void> {
  const { url } = await startPostgres()
  await site.start({})
  const fleet = await site.startFleet()
  await site.inTurn((machine) => site.restart(machine, () => machine.edit({ replica: url })))
  await restoreFromReplica(site)
  await fleet.verify()
}

async function runTool(folder: string, name: string, ...args: string[]): Promise<void> {
  const { code, err } = await unprivileged(join(binaries, name), args, folder).ended()
  expect(code, err).toBe(0)
}

function dump({ url, folder }: Postgres): Promise<void> {
  return runTool(folder, 'pg_dump', '--schema', 'godwit', '--no-owner', '--file', 'replica.sql', url)
}

/** @param first options for psql that precede the dump in its transaction */
function loadDump({ folder }: Postgres, url: string, ...first: string[]): Promise<void> {
  const options = ['--single-transaction', '--set', 'ON_ERROR_STOP=1']
  return runTool(folder, 'psql', ...options, ...first, '--file', 'replica.sql', url)
}

async function moveReplica({ site, postgres }: Scene): Promise<void> {
  const { url } = await startPostgres()
  await site.inTurn((machine) => machine.stop())
  await dump(postgres)
  await loadDump(postgres, url)
  for (const machine of site.machines) machine.edit({ replica: url })
  await site.startAll()
  await site.untilReplicating()
  await postgres.stop()
  await restoreFromReplica(site)
}

async function changeAddress({ site, postgres }: Scene): Promise<void> {
  const replica = `postgres://godwit@${(await Link.to(postgres.port)).address}/postgres`
  await site.inTurn((machine) => site.restart(machine, () => machine.edit({ replica })))
}

async function removeReplica({ site, postgres }: Scene): Promise<void> {
  await site.inTurn(async (machine) => {
    await drain(machine)
    machine.edit({ replica: undefined })
    await site.join(machine)
  })
  await postgres.stop()
}

async function promoteStandby(site: Site): Promise<void> {
  const set = async ({ query }: Postgres, setting: string): Promise<void> => {
    await query(`alter system set ${setting}`)
    await query('select pg_reload_conf()')
  }
  const position = async ({ query }: Postgres): Promise<number> =>
    Number((await query(`select pg_last_wal_receive_lsn() - '0/0' as bytes`))[0]!.bytes)
  const pg1 = await startPostgres()
  await set(pg1, `synchronous_standby_names = 'ANY 1 (pg1, pg2, pg3)'`)
  const [pg2, pg3] = [await startStandby(pg1, 'pg2'), await startStandby(pg1, 'pg3')]
  const hosts = [pg1, pg2, pg3].map(({ port }) => `127.0.0.1:${port}`)
  await site.start({ replica: `postgres://godwit@${hosts.join()}/postgres` })
  const fleet = await site.startFleet()
  await pg1.kill()
  await pause()
  const [next, other, name] = (await position(pg2)) >= (await position(pg3)) ? [pg2, pg3, 'pg3'] : [pg3, pg2, 'pg2']
  await next.query('select pg_promote()')
  await pause()
  await set(other, `primary_conninfo = '${next.url}?application_name=${name}'`)
  await restoreFromReplica(site)
  await fleet.verify()
}

async function restoreDump({ site, postgres }: Scene): Promise<void> {
  await dump(postgres)
  await pause()
  await loadDump(postgres, postgres.url, '--command', 'drop schema godwit cascade')
  await pause()
  await restoreFromReplica(site)
}

/** Restores the data and the release that each machine had before `meanwhile`. */
function restoreBackups({ site, fleet, a }: Scene, meanwhile?: () => Promise<void>): Promise<void> {
  const release = a.main
  const backups = new Map<Machine, string>()
  return fleet.uncounted(async () => {
    await site.inTurn(async (machine) => backups.set(machine, await machine.godwit('backup', 'create', temporary())))
    await meanwhile?.()
    await site.inTurn((machine) => machine.stop())
    for (const [machine, backup] of backups) {
      await machine.godwit('replica', 'rm', '--node', machine.name, '--yes')
      machine.main = release
      await machine.godwit('restore', backup, '--replace', '--yes')
    }
    await site.startAll()
  })
}

function upgrade({ site }: Scene): Promise<void> {
  return site.inTurn((machine) => site.restart(machine, () => (machine.main = main)))
}

function goBack(scene: Scene): Promise<void> {
  return restoreBackups(scene, () => upgrade(scene))
}

async function loseNodeWithPrimary(site: Site): Promise<void> {
  const database = new PatroniGuide()
  await site.start({ replica: await database.start() })
  await site.untilReplicating()
  const primary = await database.primary()
  const lost = site.machines.find(({ name }) => name === primary)!
  const fleet = await site.startFleet()
  const lateFleet = await site.startFleet('load', [lost, ...site.machines.filter((other) => other !== lost)])
  await Promise.all([lost.kill(), database.kill(primary)])
  // The first fleet is counted while the machine is off, and the second one after its return.
  await fleet.verify()
  await Promise.all([database.switchOn(primary), site.join(lost)])
  expect(await database.primary()).not.toBe(primary)
  await site.untilReplicating()
  await lateFleet.verify()
}
