import { expect, onTestFinished, test, vi } from 'vitest'
import { Broker } from '../../src/broker/broker.ts'
import { LogCopy } from '../../src/destinations/move/log-copy.ts'
import type { MessageStream } from '../../src/destinations/stream/stream.ts'
import { WalReader } from '../../src/store/wal/reader.ts'
import { DestinationCluster, earliest, queue, stream } from './destination-cluster.ts'
import { numbers } from './kit.ts'

const count = 100
const distanceBytes = 100_000

/** The messages of a quiet stream on node `a` lie between those of a busy queue, so each needs a read after a start. */
function scattered() {
  onTestFinished(() => void vi.restoreAllMocks())
  const cluster = new DestinationCluster('ab')
    .configure(stream, { node: 'a' }, 0)
    .configure(queue, { node: 'a', filter: 'busy' })
  const publisher = cluster.client('a', 'publisher')
  const publish = (topic: string, text: string) => {
    const { length } = publisher.acked
    publisher.publish(topic, text, 1)
    cluster.until(() => publisher.acked.length > length)
  }
  for (const text of numbers(0, count)) {
    publish('t/a', text)
    publish('busy', 'x'.repeat(distanceBytes))
  }
  cluster.powerCycle('a')
  return { cluster, reads: vi.spyOn(WalReader.prototype, 'readNow').mock }
}

function largestStep(totals: readonly number[]): number {
  return Math.max(...totals.map((total, at) => total - (totals[at - 1] ?? 0)))
}

test('a start from a restored store reads one message in each step, and little around it', () => {
  const { cluster, reads } = scattered()
  cluster.machine('a').backUp()()
  const { disk } = cluster.machine('a')
  const open = disk.open.bind(disk)
  let bytes = 0
  disk.open = (...parameters) => {
    const file = open(...parameters)
    const readNow = file.readNow.bind(file)
    file.readNow = (into, at) => {
      bytes += into.length
      return readNow(into, at)
    }
    return file
  }
  const totals: number[] = []
  vi.spyOn(Broker.prototype, 'restore').mockImplementationOnce(function (this: Broker, recovered) {
    bytes = 0
    for (const _ of this.restoreInSteps(recovered)) totals.push(reads.calls.length)
    totals.push(reads.calls.length)
  })
  cluster.restart('a')
  expect.soft(largestStep(totals)).toBe(1)
  expect(bytes).toBeLessThan((count * distanceBytes) / 4)
  cluster.run(5000)
  expect(cluster.consume('b', stream, earliest).texts).toEqual(numbers(0, count))
})

test.each([0, 10, 90, count])('a move reads in steps, and omits %d messages that are removed meanwhile', (removed) => {
  const { cluster, reads } = scattered()
  const steps = vi.spyOn(LogCopy.prototype, 'sendMore').mock
  cluster.configure(stream, { node: 'b' }, 0)
  for (let events = 0; reads.calls.length <= 10 && events < 100_000; events++) cluster.time.step()
  expect(reads.calls.length).toBeGreaterThan(10)
  expect(reads.calls.length).toBeLessThan(Math.min(90, steps.calls.length))
  ;(cluster.destination(stream) as MessageStream).trim(removed)
  cluster.until(() => cluster.hostsOf(stream).join() === 'b')
  expect(cluster.destination(stream).logs[0]!.segments.length).toBeLessThanOrEqual(1)
  expect(cluster.consume('b', stream, earliest).texts).toEqual(numbers(removed, count))
})
