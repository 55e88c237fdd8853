// @run full
import { expect, onTestFinished, test } from 'vitest'
import { Voters } from '../../../src/coordination/quorum/voters.ts'
import { Commands } from '../../../src/fleet/commands/commands.ts'
import { DeviceSender } from '../../../src/fleet/commands/delivery/device-sender.ts'
import { NewerMessages } from '../../../src/fleet/commands/delivery/newer-messages.ts'
import { RateBudget } from '../../../src/fleet/commands/rate-budget.ts'
import { Silences } from '../../../src/fleet/commands/silences.ts'
import { StoredCommand } from '../../../src/fleet/commands/stored-command.ts'
import { DiskStore } from '../../../src/store/disk-store.ts'
import { patch, searchFailure } from '../patch.ts'
import { OrderSimulation } from './order-simulation.ts'
import { RollOutSimulation, type UpdateKind } from './roll-out-simulation.ts'

type Run = (seed: number) => unknown

const rollOut =
  (kind: UpdateKind): Run =>
  (seed) =>
    new RollOutSimulation(seed, 1, kind).run()
/** The odd seeds have faults. */
const faultyRollOut =
  (nodes: 1 | 3): Run =>
  (seed) =>
    new RollOutSimulation(2 * seed + 1, nodes, 'deadly').run()
const order: Run = (seed) => new OrderSimulation(seed, 1).run()

function addRoom(devices: number): () => void {
  return patch(
    StoredCommand.prototype,
    'standing',
    (standing) =>
      function (this: StoredCommand, circumstances) {
        const { reached, inProgress, ...others } = standing.call(this, circumstances)
        return { ...others, reached: reached - devices, inProgress: inProgress - devices }
      },
  )
}

const bugs: [name: string, finding: RegExp, run: Run, insert: () => () => void][] = [
  ['the bound admits one device too many', /beyond the bound/, rollOut('deadly'), () => addRoom(1)],
  ['the bound admits one device too few', /stands still/, rollOut('mixed'), () => addRoom(-1)],
  [
    'a device gets the command before its reservation is durable',
    /beyond the bound/,
    (seed) => faultyRollOut(1)(seed + 11),
    () => patch(DiskStore.prototype, 'whenDurable', () => (_, then) => then()),
  ],
  [
    'each side of a partition takes itself for the majority',
    /beyond the bound/,
    faultyRollOut(3),
    () => patch(Voters.prototype, 'whyNoMajority', () => () => undefined),
  ],
  [
    'silence is never a failure',
    /silence is no failure/,
    rollOut('deadly'),
    () => patch(Silences.prototype, 'step', () => () => false),
  ],
  ['the rate is not spent', /too fast/, rollOut('good'), () => patch(RateBudget.prototype, 'spend', () => () => {})],
  [
    'a buffered message counts as the answer',
    /false success/,
    rollOut('unidentified'),
    () =>
      patch(
        Commands.prototype,
        'answered',
        (answered) =>
          function (this: Commands, recipient, payload, reason) {
            answered.call(this, recipient, payload, reason === 'ambiguous-answer' ? undefined : reason)
          },
      ),
  ],
  [
    'an answer counts only after PUBACK',
    /after its answer/,
    rollOut('good'),
    () =>
      patch(
        Commands.prototype,
        'answered',
        (answered) =>
          function (this: Commands, recipient, payload, reason) {
            if (this.progressOf(recipient).state === 'acknowledged') answered.call(this, recipient, payload, reason)
          },
      ),
  ],
  [
    'a command that waits for its turn holds back messages',
    /held back/,
    rollOut('deadly'),
    () => patch(DeviceSender.prototype, 'holdsBack', () => () => true),
  ],
  [
    'a queued message passes an older command',
    /out of order/,
    order,
    () => patch(DeviceSender.prototype, 'holdsBack', () => () => false),
  ],
  [
    'a command follows a newer retained message',
    /out of order|undone/,
    order,
    () => patch(NewerMessages.prototype, 'isRetainedAfter', () => () => false),
  ],
]

test.each(bugs)('finds an inserted bug: %s', { tags: ['full'], timeout: 300_000 }, (_name, finding, run, insert) => {
  onTestFinished(insert())
  expect(searchFailure(finding, 100, run)).toMatch(finding)
})
