// Procedures that add, remove and replace nodes.
import { connect, connectAsync } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import { queueWith, type Scene } from './scene.ts'
import { type Machine, pause, type Site } from './site.ts'

async function addWithToken({ site, a }: Scene): Promise<Machine> {
  return site.add('d', { token: await a.godwit('cluster', 'token', '--cluster', site.directory) })
}

export async function addNode(scene: Scene): Promise<void> {
  const { site, a } = scene
  const d = await addWithToken(scene)
  await d.start()
  const newDevices = await site.startFleet('load', [d, a])
  await site.untilAlive()
  await pause()
  await a.godwit('cluster', 'rebalance')
  await newDevices.verify()
}

/** The new node gets a file from before the queue was defined, so a partition that moved there would have no definition. */
export async function addNodeWithOldFile(scene: Scene): Promise<void> {
  const { site, a } = scene
  const d = await addWithToken(scene)
  d.edit({ queues: undefined })
  await site.join(d)
  await a.expectAlarm(
    /settings-differ on a: nodes a and d have different settings for queues: .*readings/,
    async () => {
      await a.godwit('cluster', 'rebalance')
      d.edit(queueWith(4))
      await d.godwit('config', 'reload')
    },
  )
  await a.godwit('cluster', 'rebalance')
  expect((await a.status()).unbalanced ?? []).toEqual([])
}

export async function drain(machine: Machine): Promise<void> {
  await machine.godwit('cluster', 'drain')
  expect(await machine.program.code).toBe(0)
  await pause()
}

export async function drainNode({ site, a }: Scene): Promise<void> {
  await drain(a)
  site.remove(a)
}

/** With a replica, the stand-in accepts the messages for the stopped node. Without one, they would stay on the drained node. */
export async function drainWhileNodeIsDown({ site, postgres, a, b, c }: Scene): Promise<void> {
  await c.stop()
  await pause()
  if (postgres) {
    await untilStandIn(a)
    await drain(a)
    site.remove(a)
    return site.join(c)
  }
  await a.expectFailure(/messages? for c could not be delivered/, 'cluster', 'drain')
  await b.expectAlarm(/drain-failed on a: .*is not accepting clients/, async () => {
    await site.join(c)
    await drain(a)
  })
  site.remove(a)
}

export async function leave({ site, a }: Scene, ...flags: string[]): Promise<void> {
  await a.godwit('cluster', 'leave', ...flags)
  expect(await a.program.code).toBe(0)
  site.remove(a)
  // The sleeping devices of the node must also get the messages that follow.
  await pause()
}

/** `--yes` must not give up the messages that wait on the node for a stopped one. With a replica, its stand-in accepts them. */
export async function leaveWhileNodeIsDown(scene: Scene): Promise<void> {
  const { site, postgres, a, c } = scene
  await c.stop()
  await pause()
  if (postgres) {
    await untilStandIn(a)
    await leave(scene, '--yes')
    return site.join(c)
  }
  await a.expectFailure(/messages? for c could not be delivered/, 'cluster', 'leave', '--yes')
  await site.join(c)
  await leave(scene)
}

const freshSessions = { cluster: { absentOwner: 'fresh', freshAfterSeconds: 5 } }

/** A device publishes through another node during the outage, and afterwards gets the message that its session had queued. */
async function surviveOutage({ site, a, b }: Scene, afterFailure?: () => Promise<void>): Promise<void> {
  const options = { clientId: 'meter', clean: false }
  const before = await connectAsync(a.url, options)
  await before.subscribeAsync('load/meter', { qos: 1 })
  await before.endAsync()
  const backend = await connectAsync(b.url)
  await backend.publishAsync('load/meter', 'queued', { qos: 1 }).finally(() => backend.end(true))
  await pause()
  await a.kill()
  await afterFailure?.()
  const received: string[] = []
  const device = connect(b.url, options)
  onTestFinished(() => device.endAsync(true))
  device.on('error', () => {}).on('message', (_, payload) => received.push(String(payload)))
  await device.publishAsync('load/reading', '21.5', { qos: 1 })
  await site.join(a)
  await expect.poll(() => received).toContain('queued')
}

export async function longOutage(scene: Scene): Promise<void> {
  for (const machine of scene.site.machines) {
    machine.edit(freshSessions)
    await machine.godwit('config', 'reload')
  }
  await surviveOutage(scene)
}

export function longOutageWithoutReload(scene: Scene): Promise<void> {
  const { site, b, c } = scene
  for (const machine of site.machines) machine.edit(freshSessions)
  return surviveOutage(scene, () =>
    b.expectAlarm(/node-down on b: node a .* cannot connect .*absentOwner: fresh.*godwit config reload/, () =>
      Promise.all([b, c].map((machine) => machine.godwit('config', 'reload'))),
    ),
  )
}

/** The sessions of the lost machine are given up, so the devices are on the other two until it is replaced. */
async function replaceWithoutReplica(site: Site, beforeStart: (a: Machine, c: Machine) => unknown): Promise<void> {
  const [a, b, c] = await site.start({})
  const fleet = await site.startFleet('sensors', [a, b])
  await c.loseWithDisk()
  await untilState(a, c, 'dead')
  await beforeStart(a, c)
  await pause()
  await site.join(c)
  await (await site.startFleet('load', [c, a])).verify()
  await fleet.verify()
}

export function replacePlain(site: Site): Promise<void> {
  return replaceWithoutReplica(site, (a, c) => a.godwit('cluster', 'evict', c.name, '--yes'))
}

export function replaceWithoutEviction(site: Site): Promise<void> {
  return replaceWithoutReplica(site, () => {})
}

function untilState(observer: Machine, { name }: Machine, wanted: 'dead' | 'left'): Promise<void> {
  return observer.until(`aware that ${name} is ${wanted}`, ({ nodes }) =>
    nodes.some(({ node, state }) => node === name && state === wanted),
  )
}

function untilStandIn(observer: Machine): Promise<void> {
  return observer.until('aware of a stand-in', ({ nodes }) => nodes.some(({ standInOn }) => standInOn !== undefined))
}

export async function bringBack({ site, a, b }: Scene): Promise<void> {
  await a.kill()
  await untilStandIn(b)
  await pause()
  await site.join(a)
}

export async function leaveSwitchedOff({ site, a, b }: Scene): Promise<void> {
  await a.kill()
  await b.expectAlarm(/stand-in on [bc]: node a has failed.*start or replace that node/, () => site.join(a))
}

/** The new machine has the name of the lost one, and another address. */
export async function replaceMachine({ site, a }: Scene): Promise<void> {
  await a.loseWithDisk()
  await pause()
  site.remove(a)
  await site.join(await site.add(a.name))
}

export async function replaceRunningMachine({ site, a, b }: Scene): Promise<void> {
  const second = await site.add(a.name)
  second.seeds = [b.linkAddress]
  await second.expectFailedStart(/in use by a running broker/)
  site.remove(second)
}

export async function evictAfterTakeover({ site, a, b }: Scene): Promise<void> {
  await a.loseWithDisk()
  await pause()
  // A stand-in moves nothing while its host has other rules, so the guide says to update the file.
  await site.updateOlderFile()
  await untilState(b, a, 'left')
  await b.godwit('cluster', 'evict', a.name, '--yes')
  site.remove(a)
}

export async function evictDuringTakeover({ site, a, b }: Scene): Promise<void> {
  await a.loseWithDisk()
  await untilStandIn(b)
  await b.expectFailure(/a does not need to be evicted/, 'cluster', 'evict', a.name, '--yes')
  site.remove(a)
}
