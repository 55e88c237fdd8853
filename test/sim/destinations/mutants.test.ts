// @run full
import { expect, onTestFinished, test } from 'vitest'
import { KeyQueue } from '../../../src/destinations/dispatch/key-queues.ts'
import { LogSegment } from '../../../src/destinations/log/segment.ts'
import { Destination } from '../../../src/destinations/destination.ts'
import { StreamReader } from '../../../src/destinations/stream/reader.ts'
import { patch } from '../patch.ts'
import { DestinationSimulation } from './simulation.ts'

const bugs: [name: string, finding: RegExp, firstSeed: number, insert: () => () => void][] = [
  [
    'PUBREL before the removal is durable',
    /released twice/,
    0,
    () => patch(Destination.prototype, 'whenRecorded', () => (then) => then()),
  ],
  [
    'a failed message goes behind later ones',
    /out of order/,
    7,
    () =>
      patch(
        KeyQueue.prototype,
        'putBack',
        () =>
          function (this: KeyQueue, message) {
            this.push(message)
          },
      ),
  ],
  [
    'a start drops segments',
    /is lost|gap/,
    0,
    () =>
      patch(
        LogSegment.prototype,
        'restore',
        (restore) =>
          function (this: LogSegment, session) {
            restore.call(this, session)
            this.remove(this.head)
          },
      ),
  ],
  [
    'readers get messages that are not synced',
    /has changed|is lost/,
    0,
    () => patch(StreamReader.prototype, 'endOf', () => (log) => log.end),
  ],
]

// The search begins with a seed that is known to find the bug.
test.each(bugs)(
  'finds an inserted bug: %s',
  { tags: ['full'], timeout: 300_000 },
  (_name, finding, firstSeed, insert) => {
    onTestFinished(insert())
    expect(() => {
      for (let seed = firstSeed; seed < firstSeed + 100; seed++) new DestinationSimulation(seed, ['a']).run()
    }).toThrow(finding)
  },
)
