// Procedures that restore backups or change the release.
import { main, temporary } from '../../support/program.ts'
import type { Scene } from './scene.ts'
import { type Machine, pause } from './site.ts'

/** Restores the data and the release that each machine had before `meanwhile`. */
export function restoreBackups({ site, fleet, postgres, a }: Scene, meanwhile?: () => Promise<void>): Promise<void> {
  const release = a.main
  const backups = new Map<Machine, string>()
  return fleet.uncounted(async () => {
    await site.inTurn(async (machine) => backups.set(machine, await backUp(machine)))
    await meanwhile?.()
    await site.inTurn((machine) => machine.stop())
    for (const [machine, backup] of backups) {
      if (postgres) await removeCopy(machine)
      machine.main = release
      await machine.godwit('restore', backup, '--replace', '--yes')
    }
    await site.startAll()
  })
}

function backUp(machine: Machine): Promise<string> {
  return machine.godwit('backup', 'create', temporary())
}

function removeCopy(machine: Machine): Promise<string> {
  return machine.godwit('replica', 'rm', '--node', machine.name, '--yes')
}

export async function restoreRunningNode({ a }: Scene): Promise<void> {
  await a.expectFailure(
    /is locked by process \d+: stop the broker first/,
    'restore',
    await backUp(a),
    '--replace',
    '--yes',
  )
}

export function restoreWithoutRemovingCopies({ site, fleet, a }: Scene): Promise<void> {
  return fleet.uncounted(async () => {
    const backups = await Promise.all(site.machines.map(backUp))
    for (const machine of site.machines) await machine.stop()
    for (const [at, machine] of site.machines.entries())
      await machine.godwit('restore', backups[at]!, '--replace', '--yes')
    await a.expectFailedStart(/godwit replica rm/)
    for (const machine of site.machines) await removeCopy(machine)
    await site.startAll()
  })
}

function upgradeOne({ site }: Scene, machine: Machine): Promise<void> {
  return site.restart(machine, () => (machine.main = main))
}

export function upgrade(scene: Scene): Promise<void> {
  return scene.site.inTurn((machine) => upgradeOne(scene, machine))
}

export async function upgradeWithEarlySetting(scene: Scene): Promise<void> {
  const { site, a, b, c } = scene
  await upgradeOne(scene, a)
  for (const machine of site.machines)
    machine.edit({ devices: { alarmBy: ['site'], attributes: { site: { filter: 'sites/+', value: 'payload.site' } } } })
  await a.godwit('config', 'reload')
  await b.expectFailure(/alarmBy/, 'config', 'reload')
  for (const machine of [b, c]) await upgradeOne(scene, machine)
}

export function goBack(scene: Scene): Promise<void> {
  return restoreBackups(scene, () => upgrade(scene))
}

/** The previous release cannot read the store format of this one, and must leave the data as it is. */
export async function goBackWithoutRestore(scene: Scene): Promise<void> {
  const { site, a } = scene
  const release = a.main
  await upgradeOne(scene, a)
  await pause()
  await a.stop()
  a.main = release
  await a.expectFailedStart(/written by a newer version/)
  a.main = main
  await site.join(a)
}
