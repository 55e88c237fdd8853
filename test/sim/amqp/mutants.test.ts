// @run slow
import { expect, onTestFinished, test } from 'vitest'
import { DelayedMessages } from '../../../src/broker/publish/delayed/delayed.ts'
import { DelayedRoutes } from '../../../src/destinations/bindings/delayed-routes.ts'
import { Bindings } from '../../../src/destinations/bindings/bindings.ts'
import { WorkQueue } from '../../../src/destinations/queue/work-queue.ts'
import { patch, searchFailure, skipSyncs } from '../patch.ts'
import { simulateCluster, simulateCrashes, simulateFailovers } from './simulation.ts'

const forgetBindings = (method: 'restore' | 'adopt') => () => patch(Bindings.prototype, method, () => () => {})

test.each([
  ['the log is not synced', /default exchange, is lost/, simulateCrashes, () => skipSyncs('log/')],
  ['a start forgets the bindings', /binding.* is lost/, simulateCrashes, forgetBindings('restore')],
  ['a move forgets the bindings', /binding.* is lost/, simulateCluster, forgetBindings('adopt')],
  ['a takeover forgets the bindings', /binding.* is lost/, simulateFailovers, forgetBindings('adopt')],
  [
    'an exchange does not delay',
    /before its delay ends/,
    simulateCrashes,
    () => patch(DelayedRoutes.prototype, 'delayed', () => () => undefined),
  ],
  [
    'a drain drops delayed messages',
    /delay, is lost/,
    simulateCluster,
    () => patch(DelayedMessages.prototype, 'portable', () => () => undefined),
  ],
  [
    'a dead letter is not published',
    /rejection, is lost/,
    simulateCrashes,
    () =>
      patch(
        WorkQueue.prototype,
        'discarded',
        () =>
          function (this: WorkQueue, open) {
            this.acknowledged(open)
          },
      ),
  ],
] as const)('finds an inserted bug: %s', { timeout: 300_000 }, (_name, finding, simulate, insert) => {
  onTestFinished(insert())
  expect(searchFailure(finding, 10, (seed) => simulate(seed))).toMatch(finding)
})
