// @run slow alone
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { Message } from '../../src/base/message/message.ts'
import { TopicTable } from '../../src/base/message/topic.ts'
import { Quotas } from '../../src/base/quotas/quotas.ts'
import { RetainedBuckets } from '../../src/cluster/retained/buckets.ts'
import { RetainedStore } from '../../src/retain/retained.ts'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void
const messages = 50_000

function heldBytes(): number {
  // Buffers are freed in the background, and the second collection waits for that.
  collect()
  collect()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}

test.each([
  { what: 'small', site: 'site', payloadBytes: 15, expires: false },
  { what: 'with an expiry', site: 'site', payloadBytes: 15, expires: true },
  { what: 'with letters beyond Latin', site: 'участок', payloadBytes: 15, expires: false },
  { what: 'of 500 bytes', site: 'site', payloadBytes: 500, expires: false },
  { what: 'of 600 bytes', site: 'site', payloadBytes: 600, expires: false },
])(
  'messages $what count towards `retainedBytes` with the memory that they use',
  { tags: ['slow'] },
  ({ site, payloadBytes, expires }) => {
    const store = new RetainedStore({ messages: Infinity, bytes: Infinity })
    // A small table of topics, because their memory would count here.
    const topics = new TopicTable(1, 16)
    const source = Buffer.alloc(payloadBytes, 'x')
    const before = heldBytes()
    for (let at = 0; at < messages; at++) {
      const topic = topics.named(`${site}/${at % 100}/sensor/${at}/state`)
      const expiresAtMs = expires ? 1e9 + at / 3 : Infinity
      store.set(new Message(topic, 0, true, source, 0, payloadBytes, undefined, expiresAtMs))
    }
    const share = store.bytes / (heldBytes() - before)
    expect(store.size).toBe(messages)
    expect(share).toBeGreaterThan(0.8)
    expect(share).toBeLessThan(1.2)
  },
)

test('the replaced states of devices in a cluster count with the memory that they use', { tags: ['slow'] }, () => {
  const store = new RetainedStore({ messages: Infinity, bytes: Infinity })
  store.share(new Quotas({ sharePercent: 90 }, () => false), { retainedMessages: 1e9, retainedBytes: 1e12 }, [1, 2])
  store.watch(new RetainedBuckets())
  const topics = new TopicTable(1, 16)
  const source = Buffer.alloc(100, 'x')
  const before = heldBytes()
  for (let at = 0; at < 2 * messages; at++) {
    const clientId = String(864_475_040_000_000 + (at % messages))
    const topic = topics.named(`d/${clientId}/state`)
    const message = new Message(topic, 1, true, source, 0, source.length, undefined, Infinity, { clientId })
    message.stamp = { ms: 1.8e12 + at, count: 0, node: 'a' }
    store.set(message)
  }
  const share = store.bytes / (heldBytes() - before)
  expect(store.size).toBe(messages)
  expect(share).toBeGreaterThan(0.8)
  expect(share).toBeLessThan(1.2)
})
