// Procedures that restart the nodes, change their settings or move their clients.
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import { startBalancer } from '../../support/default-clients.ts'
import { Load } from '../../support/load.ts'
import { temporary } from '../../support/program.ts'
import { queueWith, type Scene } from './scene.ts'
import { type Machine, pause, type Site } from './site.ts'

/** `Load` also checks the order, and that QoS 2 repeats nothing. */
export async function restartPlain(site: Site): Promise<void> {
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

export function restartEach({ site }: Scene): Promise<void> {
  return site.inTurn((machine) => site.restart(machine))
}

export async function restartTwoAtOnce({ site, a, b }: Scene): Promise<void> {
  await a.stop()
  await pause()
  await b.stop()
  await pause()
  await Promise.all([a.start(), b.start()])
  await site.untilAlive()
}

function allowMeters(machine: Machine): Promise<string> {
  machine.allow('meters')
  return machine.godwit('config', 'reload')
}

/** New devices depend on a rule that only their node has when it restarts. The last restart has equal rules again. */
export async function rollOutRule({ site, a, b, c }: Scene): Promise<void> {
  await allowMeters(a)
  const meters = await site.startFleet('meters', [a])
  await site.restart(a)
  for (const machine of [b, c]) await allowMeters(machine)
  await site.restart(b)
  await meters.verify()
}

export async function rollOutRuleWithoutReload({ site, a, b, c }: Scene): Promise<void> {
  for (const machine of [a, b]) await allowMeters(machine)
  c.allow('meters')
  const meters = await site.startFleet('meters', [a, b])
  await a.expectAlarm(/node-open on a: nodes a and c have different settings for permissions/, () =>
    c.godwit('config', 'reload'),
  )
  await meters.verify()
}

function raisePartitions(machine: Machine): Promise<string> {
  machine.edit(queueWith(9))
  return machine.godwit('config', 'reload')
}

export function addPartitions({ site }: Scene): Promise<void> {
  return site.inTurn(raisePartitions)
}

export async function addPartitionsOnTwoNodes({ a, b, c }: Scene): Promise<void> {
  for (const machine of [a, b]) await raisePartitions(machine)
  await pause()
  await a.expectAlarm(/settings-differ on a: nodes a and c have different settings for queues: .*readings/, () =>
    raisePartitions(c),
  )
}

const rotationSteps = ['prepare', 'switch', 'finish']

function rotation({ directory }: Site, step: string): string[] {
  return ['cluster', 'rotate-key', step, '--cluster', directory]
}

/** The restart shows that new links work with the new key. */
export async function rotateKey({ site, a, b }: Scene): Promise<void> {
  for (const step of rotationSteps) {
    await a.godwit(...rotation(site, step))
    await pause()
  }
  await site.restart(b)
}

/** One machine has its own copy of the cluster directory, which is updated only when a step fails and names the files. */
export async function rotateKeyWithoutCopying({ site, a }: Scene): Promise<void> {
  const copy = join(temporary(), 'cluster')
  cpSync(site.directory, copy, { recursive: true })
  const d = await site.add('d', { copy })
  await site.join(d)
  for (const step of rotationSteps) {
    const [, files] = await a.expectFailure(/node d \(.*\): .*copy (.*) from /, ...rotation(site, step))
    for (const file of files!.split(', ')) cpSync(join(site.directory, file), join(copy, file), { recursive: true })
    await a.godwit(...rotation(site, step))
  }
  await site.restart(d)
}

/** Connects 15 more clients to the first node, which then has most of them. */
async function pileUpClients({ site }: Scene): Promise<void> {
  for (let number = 0; number < 15; number++) {
    const port = await startBalancer(() => site.machines.map(({ ports }) => ports.client))
    const client = await connectAsync(`mqtt://127.0.0.1:${port}`, { clientId: `meter-${number}`, clean: false })
    client.on('error', () => {})
    onTestFinished(() => client.endAsync(true))
  }
}

async function spreadClients({ site, b }: Scene): Promise<void> {
  await b.godwit('cluster', 'rebalance', '--clients')
  for (const machine of site.machines) expect((await machine.status()).clients).toBeGreaterThanOrEqual(5)
}

export async function rebalanceClients(scene: Scene): Promise<void> {
  await pileUpClients(scene)
  await spreadClients(scene)
}

export async function rebalanceClientsDuringRestart(scene: Scene): Promise<void> {
  const { site, b, c } = scene
  await pileUpClients(scene)
  await site.restart(c, () =>
    b.expectFailure(/node c .*rebalance when all nodes accept clients/, 'cluster', 'rebalance', '--clients'),
  )
  await spreadClients(scene)
}
