// @run full
import { expect, onTestFinished, test } from 'vitest'
import { Voters } from '../../../src/coordination/quorum/voters.ts'
import type { CommandDraft } from '../../../src/fleet/commands/command.ts'
import { Commands } from '../../../src/fleet/commands/commands.ts'
import { DeviceSender } from '../../../src/fleet/commands/delivery/device-sender.ts'
import { NewerMessages } from '../../../src/fleet/commands/delivery/newer-messages.ts'
import { Turns } from '../../../src/fleet/commands/delivery/turns.ts'
import { isPaced } from '../../../src/fleet/commands/drafts.ts'
import { RateBudget } from '../../../src/fleet/commands/rate-budget.ts'
import { Silences } from '../../../src/fleet/commands/silences.ts'
import { type Standing, StoredCommand } from '../../../src/fleet/commands/stored-command.ts'
import { Submissions } from '../../../src/fleet/commands/submissions.ts'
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

function miscount(change: (standing: Standing) => Partial<Standing>): () => void {
  return patch(
    StoredCommand.prototype,
    'standing',
    (standing) =>
      function (this: StoredCommand, circumstances) {
        const counts = standing.call(this, circumstances)
        return { ...counts, ...change(counts) }
      },
  )
}

function changeDrafts(change: (draft: CommandDraft) => Partial<CommandDraft>): () => void {
  return patch(
    Submissions.prototype,
    'accept',
    (accept) =>
      function (this: Submissions, draft, recipients) {
        return accept.call(this, { ...draft, ...change(draft) }, recipients)
      },
  )
}

const bugs: [name: string, finding: RegExp, run: Run, insert: () => () => void][] = [
  [
    'a stage begins before the last result of the previous one',
    /beyond the stage/,
    rollOut('kills a third'),
    () => miscount(({ inProgress }) => ({ inProgress: Math.max(0, inProgress - 1) })),
  ],
  [
    'a stage has one device too few',
    /stands still/,
    rollOut('mixed'),
    () => miscount(({ reached, inProgress }) => ({ reached: reached + 1, inProgress: inProgress + 1 })),
  ],
  [
    'the first stage is larger than the failure limit',
    /beyond the stage/,
    rollOut('kills 2%'),
    () => changeDrafts(({ stopAfter }) => ({ stopAfter: { amount: stopAfter!.amount + 1, isPercent: false } })),
  ],
  [
    'maxInProgress is ignored',
    /beyond the stage/,
    rollOut('good'),
    () => changeDrafts(() => ({ maxInProgress: undefined })),
  ],
  [
    'unknown outcomes do not count',
    /beyond the failure limit/,
    rollOut('deadly'),
    () => miscount(() => ({ unknown: 0 })),
  ],
  [
    'a paused command is sent',
    /during the pause/,
    rollOut('good'),
    () =>
      patch(
        Turns.prototype,
        'admits',
        (admits) =>
          function (this: Turns, { command, index }, ...rest) {
            return (
              (command.control?.isPaused === true && !isPaced(command)) ||
              admits.call(this, { command, index }, ...rest)
            )
          },
      ),
  ],
  [
    'a resume has no effect',
    /stands still/,
    rollOut('good'),
    () => patch(Commands.prototype, 'resume', () => () => undefined),
  ],
  [
    'a progress report is a failure',
    /false failure/,
    rollOut('good'),
    () => changeDrafts(() => ({ failsIf: undefined })),
  ],
  [
    'a progress report does not restart the timer',
    /timed out early/,
    rollOut('kills 2%'),
    () => patch(Commands.prototype, 'reported', () => () => {}),
  ],
  [
    'a device gets the command before its reservation is durable',
    /beyond the (stage|failure limit)/,
    (seed) => faultyRollOut(1)(seed + 11),
    () => patch(DiskStore.prototype, 'whenDurable', () => (_, then) => then()),
  ],
  [
    'each side of a partition takes itself for the majority',
    /beyond the (stage|failure limit)/,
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
