// @run slow alone
import { expect, test } from 'vitest'
import { Audit } from '../../src/clients/access/audit.ts'
import { Attempts } from '../../src/clients/access/login/attempt.ts'
import { Backoff } from '../../src/clients/access/login/backoff.ts'
import { RecentChanges } from '../../src/cluster/gossip/table.ts'
import { destinationOf } from '../../src/destinations/address.ts'
import { KeyQueues } from '../../src/destinations/dispatch/key-queues.ts'
import { MqttError, Reason } from '../../src/base/message/reason.ts'
import { garbageCollector, heapBytes } from '../../src/base/platform/process/process.ts'
import { OrderedItems } from '../../src/base/util/ordered-items.ts'
import { TimingWheel } from '../../src/sessions/wheel.ts'
import { PackedSubscriptions } from '../../src/store/records/subscriptions.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'
import { SeededRandom } from '../support/random.ts'

const rounds = 100
const length = 60_000
const collect = garbageCollector()

/** Each case gives a function that gets a long text, and returns what the broker would keep. */
const cases: Record<string, () => (text: string) => unknown> = {
  'the message of an error': () => (text) => new MqttError(Reason.topicNameInvalid, '', text).message,
  'the address of a queue': () => (text) => destinationOf(`$queue/${text}`)!.address,
  'the group of a stream': () => (text) => destinationOf(`$share/$stream:s:${text}`)!.group,
  'a waiting key': () => (text) => new KeyQueues().open(text),
  'a waiting key that is a level': () => (text) => new KeyQueues().open(text.slice(0, 20)),
  'a failed log-in': () => {
    const backoff = new Backoff()
    const attempts = new Attempts(new SeededRandom(1))
    return (text) => {
      const claim = { address: '192.0.2.1', authName: undefined, user: text, clientId: text }
      const attempt = attempts.of({ ...claim, password: Buffer.from(text) })
      backoff.failed(attempt.pair, attempt, 0)
    }
  },
  'a refusal in the audit log': () => {
    const audit = new Audit({ write: () => true }, () => '')
    return (topic) => audit.refused(topic, () => ({ event: 'refused', party: {}, action: 'publish', topic, why: '' }))
  },
  'a past change of a subscription table': () => {
    const changes = new RecentChanges(1000)
    return (text) => changes.push(text, 0)
  },
  'an event': () => {
    const { events } = new InProcessBroker().broker.parts
    return (text) => events.limitReached(text, '', text.slice(0, 20))
  },
  'a cancelled deadline': () => {
    const wheel = new TimingWheel(0)
    return (text) => wheel.cancel(wheel.at(1000, () => void text.length))
  },
  'a removed subscription among few': () => (text) => subscriptionsWithout(text, 1),
  'a removed subscription among many': () => (text) => subscriptionsWithout(text, 40),
  'a removed name that began a leaf': () => (name) => {
    const items = new OrderedItems()
    items.insert({ name })
    for (const item of neighbours) items.insert(item)
    items.remove({ name })
    return items
  },
}

const neighbours = Array.from({ length: 256 }, (_, at) => ({ name: `${at % 2 ? '!' : 'z'}${at}` }))

function subscriptionsWithout(text: string, others: number): PackedSubscriptions {
  const subscriptions = PackedSubscriptions.of([[text, 0]])
  for (let at = 0; at < others; at++) subscriptions.set(`a/filter/that/stays/${at}`, 0)
  subscriptions.delete(text)
  return subscriptions
}

test.each(Object.keys(cases))('%s keeps no long text in memory', (name) => {
  const keep = cases[name]!()
  const kept: unknown[] = [keep]
  collect()
  const before = heapBytes()
  for (let at = 0; at < rounds; at++)
    kept.push(keep(Buffer.from(`${String(at).padStart(20, '0')}/`.padEnd(length, 'x')).toString()))
  collect()
  expect((heapBytes() - before) / kept.length).toBeLessThan(length / 3)
})
