// @run full
import { expect, onTestFinished, test, vi } from 'vitest'
import { StandInSettings } from '../../../src/node/stand-in-settings.ts'
import { Replicator } from '../../../src/store/replica/replicator.ts'
import { Snapshots } from '../../../src/store/replica/snapshots.ts'
import { patch } from '../patch.ts'
import { SimulatedDatabase } from './database.ts'
import { simulate } from './simulation.ts'

function acknowledgeEarly(): () => void {
  const spy = vi.spyOn(Replicator.prototype, 'copied', 'get').mockReturnValue(Infinity)
  return () => spy.mockRestore()
}

const keepFiles = () =>
  patch(
    Snapshots.prototype,
    'publish',
    (publish) =>
      function (this: Snapshots) {
        return { ...publish.call(this), removed: [] }
      },
  )

const trustUnsynced = () =>
  patch(
    Snapshots.prototype,
    'continueCopy',
    (continueCopy) =>
      function (this: Snapshots, copy) {
        continueCopy.call(this, copy, true)
      },
  )

const confirmFenced = () =>
  patch(
    SimulatedDatabase.prototype,
    'commit',
    (commit) =>
      function (this: SimulatedDatabase, change) {
        commit.call(this, change)
        return true
      },
  )

// The search begins with a seed that is known to find the bug.
test.each([
  ['acknowledgements do not wait for the database', /is lost|twice/, ['a'], 0, acknowledgeEarly],
  ['deleted files stay in the copy', /keeps deleted|EEXIST/, ['a'], 0, keepFiles],
  ['a start trusts the unsynced part of the copy', /is lost|twice|cannot be read/, ['a'], 25, trustUnsynced],
  ['a replaced node is not fenced', /is lost|twice|no answer|have diverged/, ['a', 'b', 'c'], 4, confirmFenced],
])('finds an inserted bug: %s', { tags: ['full'] }, (_name, finding, nodes, firstSeed, insert) => {
  const remove = insert()
  onTestFinished(remove)
  let seed = firstSeed
  expect(() => {
    for (; seed < firstSeed + 100; seed++) simulate(seed, nodes)
  }).toThrow(finding)
  // The bug is the cause only if the seed passes without it.
  remove()
  simulate(seed, nodes)
})

test('finds an inserted bug: a stand-in has the outputs of its host', { tags: ['full'] }, () => {
  const run = (seed: number) => simulate(seed, ['a', 'b', 'c'], undefined, 'reject', ['output of one node'])
  const remove = patch(StandInSettings.prototype, 'outputs', () => (ofHost) => ofHost)
  onTestFinished(remove)
  let seed = 3
  expect(() => {
    for (; seed < 100; seed++) run(seed)
  }).toThrow(/is lost for the output/)
  remove()
  run(seed)
})
