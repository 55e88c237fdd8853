// Procedures that change the replica or its database.
import { join } from 'node:path'
import { expect } from 'vitest'
import { godwit } from '../../support/program.ts'
import { Link } from './link.ts'
import { PatroniGuide } from './patroni-guide.ts'
import { drain } from './procedures-nodes.ts'
import type { ReplicaScene } from './scene.ts'
import { binaries, type Postgres, startPostgres, startStandby, unprivileged } from './server.ts'
import { type Machine, pause, type Site } from './site.ts'

const changedReplica = /the replica has changed since this node stopped/

/** Shows that the database has the data of a node. */
async function restoreFromReplica(site: Site): Promise<void> {
  const machine = site.machines[0]!
  await site.untilReplicating()
  await machine.loseWithDisk()
  await site.join(machine)
}

export async function addReplica(site: Site): Promise<void> {
  const { url } = await startPostgres()
  await site.start({})
  const fleet = await site.startFleet()
  await site.inTurn((machine) => site.restart(machine, () => machine.edit({ replica: url })))
  await restoreFromReplica(site)
  await fleet.verify()
}

export async function addReplicaOnTwoNodes(site: Site): Promise<void> {
  const { url } = await startPostgres()
  const [a, b, c] = await site.start({})
  const fleet = await site.startFleet()
  const configure = (machine: Machine): Promise<void> => site.restart(machine, () => machine.edit({ replica: url }))
  for (const machine of [a, b]) await configure(machine)
  await a.expectAlarm(
    /settings-differ on a: nodes a and c have different settings for replica: only one of them has a replica/,
    () => configure(c),
  )
  await site.untilReplicating()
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

const dropSchema = ['--command', 'drop schema godwit cascade']

export async function moveReplica({ site, postgres }: ReplicaScene): Promise<void> {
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

export async function moveReplicaWithEarlyDump({ site, postgres, a }: ReplicaScene): Promise<void> {
  const { url } = await startPostgres()
  await dump(postgres)
  for (const machine of site.machines) await machine.stop()
  await loadDump(postgres, url)
  for (const machine of site.machines) machine.edit({ replica: url })
  await a.expectFailedStart(changedReplica)
  await dump(postgres)
  await loadDump(postgres, url, ...dropSchema)
  await postgres.stop()
  await site.startAll()
}

const urlOf = ({ address }: Link): string => `postgres://godwit@${address}/postgres`

export async function changeAddress({ site, postgres }: ReplicaScene): Promise<void> {
  const replica = urlOf(await Link.to(postgres.port))
  await site.inTurn((machine) => site.restart(machine, () => machine.edit({ replica })))
}

/** The old address is shut down while the nodes still use it. */
export async function changeAddressWithoutRestart(site: Site): Promise<void> {
  const postgres = await startPostgres()
  const oldAddress = await Link.to(postgres.port)
  const [a] = await site.start({ replica: urlOf(oldAddress) })
  await site.untilReplicating()
  const fleet = await site.startFleet()
  for (const machine of site.machines) {
    machine.edit({ replica: postgres.url })
    await machine.godwit('config', 'reload')
  }
  oldAddress.cut()
  await a.expectAlarm(/replica on a: the replica is unreachable/, async () => {
    // A node accepts another address only if the database has confirmed its stop.
    oldAddress.restore()
    await untilCommitted(site)
    for (const machine of site.machines) await site.restart(machine)
    oldAddress.cut()
  })
  await site.untilReplicating()
  await fleet.verify()
}

export async function removeReplica({ site, postgres }: ReplicaScene): Promise<void> {
  await site.inTurn(async (machine) => {
    await drain(machine)
    machine.edit({ replica: undefined })
    await site.join(machine)
  })
  await postgres.stop()
}

export async function removeReplicaWithoutDrain({ site, postgres, a }: ReplicaScene): Promise<void> {
  await site.restart(a, async () => {
    a.edit({ replica: undefined })
    await a.expectFailedStart(changedReplica)
    a.edit({ replica: postgres.url })
  })
}

async function set({ query }: Postgres, setting: string): Promise<void> {
  await query(`alter system set ${setting}`)
  await query('select pg_reload_conf()')
}

async function startWithStandbys(site: Site): Promise<[Postgres, Postgres, Postgres]> {
  const pg1 = await startPostgres()
  await set(pg1, `synchronous_standby_names = 'ANY 1 (pg1, pg2, pg3)'`)
  const [pg2, pg3] = [await startStandby(pg1, 'pg2'), await startStandby(pg1, 'pg3')]
  const hosts = [pg1, pg2, pg3].map(({ port }) => `127.0.0.1:${port}`)
  await site.start({ replica: `postgres://godwit@${hosts.join()}/postgres` })
  return [pg1, pg2, pg3]
}

async function position({ query }: Postgres): Promise<number> {
  return Number((await query(`select pg_last_wal_receive_lsn() - '0/0' as bytes`))[0]!.bytes)
}

export async function promoteStandby(site: Site): Promise<void> {
  const [pg1, pg2, pg3] = await startWithStandbys(site)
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

/** A retained message is acknowledged only when its node writes to a database again. */
async function untilCommitted({ machines }: Site): Promise<void> {
  for (const { ports } of machines) {
    const publish = ['pub', '-p', String(ports.client), '-q', '1', '-r', '-t', 'load/probe', '-m', 'stored']
    await expect.poll(() => godwit(publish).code, { interval: 1000 }).toBe(0)
  }
}

/** The promoted standby lacks the sessions of all devices, so the nodes must write them again. */
export async function promoteLaggingStandby(site: Site): Promise<void> {
  const [pg1, pg2, pg3] = await startWithStandbys(site)
  await site.untilReplicating()
  await set(pg3, `primary_conninfo = ''`)
  const fleet = await site.startFleet()
  await pg1.kill()
  expect(await position(pg3)).toBeLessThan(await position(pg2))
  await pg3.query('select pg_promote()')
  // A standby that is ahead of the new primary cannot follow it.
  await pg2.stop()
  await startStandby(pg3, 'pg2')
  await untilCommitted(site)
  await restoreFromReplica(site)
  await fleet.verify()
}

export async function restoreDump({ site, postgres }: ReplicaScene): Promise<void> {
  await dump(postgres)
  await pause()
  await loadDump(postgres, postgres.url, ...dropSchema)
  await pause()
  await restoreFromReplica(site)
}

/** The running nodes create the schema again before the dump is loaded. */
export async function restoreDumpInTwoSteps({ site, postgres }: ReplicaScene): Promise<void> {
  await dump(postgres)
  await postgres.query('drop schema godwit cascade')
  await expect.poll(() => postgres.query('select node from godwit.replica_copies')).toHaveLength(3)
  await expect(loadDump(postgres, postgres.url)).rejects.toThrow('schema "godwit" already exists')
  await restoreFromReplica(site)
}

export async function loseNodeWithPrimary(site: Site): Promise<void> {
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

/** The second machine has the new primary, and etcd has no majority until one of the two is back. */
export async function restartBeforeRecovery(site: Site): Promise<void> {
  const database = new PatroniGuide()
  await site.start({ replica: await database.start() })
  await site.untilReplicating()
  const machineOf = (node?: string): Machine => site.machines.find(({ name }) => name === node)!
  const lost = machineOf(await database.primary())
  const others = site.machines.filter((machine) => machine !== lost).map(({ name }) => name)
  const fleet = await site.startFleet()
  await Promise.all([lost.kill(), database.kill(lost.name)])
  await expect.poll(() => database.leader(others[0]!), { interval: 1000 }).toBeOneOf(others)
  const restarted = machineOf(await database.leader(others[0]!))
  await restarted.stop()
  await database.kill(restarted.name)
  await Promise.all([lost, restarted].map(({ name }) => database.switchOn(name)))
  await database.primary()
  await Promise.all([lost.start(), restarted.start()])
  await site.untilAlive()
  await site.untilReplicating()
  await fleet.verify()
}
