// @run full
import { expect, onTestFinished, test } from 'vitest'
import { LogCopy } from '../../../../src/destinations/move/log-copy.ts'
import { StreamTransactions } from '../../../../src/destinations/stream/transactions.ts'
import { Group } from '../../../../src/protocols/kafka/groups/group.ts'
import { StoredOffsets } from '../../../../src/protocols/kafka/groups/stored-offsets.ts'
import { Deliveries } from '../../../../src/protocols/kafka/transactions/deliveries.ts'
import { ErrorCode } from '../../../../src/protocols/kafka/wire/errors.ts'
import { patch, searchFailure } from '../../patch.ts'
import { KafkaSimulation } from '../simulation.ts'
import { TransactionWorkload } from './workload.ts'

const bugs: [name: string, finding: RegExp, insert: () => () => void][] = [
  [
    'a time-out or a new producer commits the open transaction',
    /has read .*, but transaction \d+ is (aborted|open|fenced)/,
    () =>
      patch(
        StreamTransactions.prototype,
        'end',
        (end) =>
          function (this: StreamTransactions, ended, outcome) {
            end.call(this, ended, outcome === 'fence' ? 'commit' : outcome)
          },
      ),
  ],
  [
    'a move forgets the markers and the aborted records',
    /has read .*(is aborted|nobody has written)/,
    () => patch(LogCopy.prototype, 'sendTransactions', () => () => {}),
  ],
  [
    'a commit is not repeated for a partition that has missed it',
    /the committed .* is missing/,
    () =>
      patch(
        Deliveries.prototype,
        'deliver',
        (deliver) =>
          function (this: Deliveries, call, isWanted, answer) {
            let rounds = 0
            const isSentOnce = call.type === 'commit' && call.offsetPartitions.length === 0
            deliver.call(this, call, isSentOnce ? () => rounds++ === 0 : isWanted, answer)
          },
      ),
  ],
  [
    'a former member may add offsets to its transaction',
    /is copied [2-9] times/,
    () => patch(Group.prototype, 'checkCommit', () => () => ErrorCode.none),
  ],
  [
    'a member does not wait for pending offsets',
    /is copied [2-9] times|stable offset .* after a commit/,
    () =>
      patch(
        StoredOffsets.prototype,
        'serve',
        (serve) =>
          function (this: StoredOffsets, from, call, answer) {
            serve.call(this, from, call.type === 'fetch' ? { ...call, isStable: false } : call, answer)
          },
      ),
  ],
]

test.each(bugs)('finds an inserted bug: %s', { tags: ['full'], timeout: 300_000 }, (_name, finding, insert) => {
  onTestFinished(insert())
  const run = (seed: number): number => new KafkaSimulation(TransactionWorkload, seed).run()
  expect(searchFailure(finding, 40, run)).toMatch(finding)
})
