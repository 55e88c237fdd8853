import { expect, test } from 'vitest'
import { readStore } from '../../../src/store/inspect/offline.ts'
import { SimDisk } from '../../sim/disk.ts'
import { patch } from '../../sim/patch.ts'
import { storeId, StoreSimulation } from '../model.ts'

// When one index file is damaged, or both end with an incomplete checkpoint, the store uses the other file or the last complete checkpoint.

const filesOf = (disk: SimDisk) => disk.list('index').map((own) => `index/${own}`)

/** Changes the state, and writes a checkpoint. */
function checkpoint(simulation: StoreSimulation): void {
  for (let deeds = 0; deeds < 60; deeds++) simulation.act()
  simulation.store.maintenance.startCheckpoint()
  simulation.rest()
}

test.each([0, 1])('file %i may be older than the other', async (copy) => {
  const simulation = new StoreSimulation(11, { segmentBytes: 4096, checkpointBytes: 1 << 24, cacheBytes: 4096 })
  checkpoint(simulation)
  const name = filesOf(simulation.disk)[copy]!
  const older = simulation.disk.contentOf(name)!
  checkpoint(simulation)
  const died = await simulation.close()
  expect(filesOf(simulation.disk)).toContain(name)
  simulation.disk.put(name, older)
  simulation.open()
  simulation.check(died, true)
})

test.each([0, 1])('file %i may be one that cannot be opened', async (copy) => {
  const simulation = new StoreSimulation(11, { segmentBytes: 4096, checkpointBytes: 4096, cacheBytes: 4096 })
  checkpoint(simulation)
  const died = await simulation.close()
  const broken = filesOf(simulation.disk)[copy]!
  const undo = patch(
    SimDisk.prototype,
    'open',
    (open) =>
      function (this: SimDisk, name, create) {
        if (name === broken) throw Object.assign(new Error('EIO'), { code: 'EIO' })
        return open.call(this, name, create)
      },
  )
  try {
    const told: object[] = []
    simulation.log.error = (fields) => told.push(fields)
    expect(readStore({ disk: simulation.disk, storeId }).damage).toMatchObject([{ place: broken }])
    simulation.open()
    expect(told).toMatchObject([{ file: broken, fault: 'EIO' }])
    simulation.check(died, true)
    simulation.store.maintenance.startCheckpoint()
    simulation.rest()
    expect(filesOf(simulation.disk)).toHaveLength(2)
    expect(filesOf(simulation.disk)).not.toContain(broken)
  } finally {
    undo()
  }
})

test('after an incomplete checkpoint, the next one needs space only for the changes', () => {
  const simulation = new StoreSimulation(3, { segmentBytes: 4096, checkpointBytes: 1 << 16, cacheBytes: 4096 })
  for (let client = 0; client < 40; client++) simulation.begin(`client ${client}`)
  const sessions = [...simulation.state.sessions.values()]
  for (const session of sessions) for (let i = 0; i < 200; i++) simulation.put(session)
  simulation.rest()
  simulation.store.maintenance.startCheckpoint()
  simulation.rest()
  const newest = () => filesOf(simulation.disk).at(-1)!
  const sizeOf = (name: string) => simulation.disk.contentOf(name)?.length ?? 0
  // Two frames of 8 KiB, appended to files that already have a checkpoint.
  for (let isCut = false; !isCut;) {
    for (const session of sessions) {
      simulation.touch(session)
      simulation.put(session)
    }
    simulation.store.maintenance.startCheckpoint()
    const name = newest()
    const before = sizeOf(name)
    while (simulation.time.busy && !isCut) {
      simulation.time.step()
      isCut = newest() === name && sizeOf(name) > before + 17_000
    }
  }
  simulation.crash('kill')
  simulation.disk.capacity = 0
  const spaceBytes = sizeOf(newest())
  simulation.disk.capacity = spaceBytes - simulation.disk.freeBytes()
  simulation.store.maintenance.startCheckpoint()
  simulation.rest()
  expect(simulation.store.stats.checkpoints).toBe(1)
  simulation.crash('crash')
})
