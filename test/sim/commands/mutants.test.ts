// @run full
import { expect, onTestFinished, test } from 'vitest'
import { Commands } from '../../../src/fleet/commands/commands.ts'
import { Line } from '../../../src/fleet/commands/delivery/command-backlog.ts'
import { patch, searchFailure } from '../patch.ts'
import { CommandSimulation } from './simulation.ts'

const bugs: [name: string, finding: RegExp, insert: () => () => void, firstSeed?: number][] = [
  [
    'a command is accepted before it is durable',
    /lost: . does not have/,
    () => patch(Commands.prototype, 'whenConfirmed', () => (then) => then()),
  ],
  [
    'a command that a connection has lost is not sent again',
    /lost: .* has not got/,
    () =>
      patch(
        Commands.prototype,
        'openFor',
        (openFor) =>
          function (this: Commands, keys) {
            return openFor.call(this, keys).filter((recipient) => this.progressOf(recipient).state !== 'sent')
          },
      ),
    17,
  ],
  [
    'sending a command counts as its acknowledgement',
    /without a delivery/,
    () =>
      patch(
        Commands.prototype,
        'advance',
        (advance) =>
          function (this: Commands, recipient, state, reason) {
            advance.call(this, recipient, state === 'sent' && reason === undefined ? 'acknowledged' : state, reason)
          },
      ),
  ],
  [
    'the latest command is sent first',
    /out of order/,
    () =>
      patch(
        Line.prototype,
        'insert',
        () =>
          function (this: Line, recipient) {
            this.recipients.splice(this.start, 0, recipient)
          },
      ),
  ],
]

test.for(bugs)('finds an inserted bug: %s', { tags: ['full'], timeout: 300_000 }, ([, finding, insert, firstSeed]) => {
  onTestFinished(insert())
  expect(searchFailure(finding, 100, (seed) => new CommandSimulation(seed).run(), firstSeed)).toMatch(finding)
})
