import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { metricsFrom } from '../../../src/admin/metrics/metric.ts'
import { MetricsText } from '../../../src/admin/metrics/registry.ts'
import { maxTenants } from '../../../src/admin/metrics/scrape.ts'
import { busiestTenants } from '../../../src/clients/statistics/tenant-stats.ts'
import { Tenants } from '../../../src/clients/limits/tenants.ts'
import { RetainedStore } from '../../../src/retain/retained.ts'
import { sessionKey } from '../../../src/sessions/client-key.ts'
import { DurationHistogram } from '../../../src/store/duration-histogram.ts'
import { temporaryFolder, startBroker } from '../../support/broker.ts'
import { RawClient } from '../../support/raw.ts'
import { samplesOf, scrape } from '../../support/metrics.ts'
import { exchange, requestHead } from '../kit.ts'

const listener = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined }

test('a scrape accounts for each message, and names no client, topic or user', async () => {
  const data = temporaryFolder()
  const broker = await startBroker({ data, config: { admin: listener } })
  const connect = { clientId: 'confidential', username: 'confidential', clean: false }
  const subscriber = await RawClient.connect(broker, 4, connect)
  await subscriber.subscribe('confidential/#', 1)
  const publisher = await RawClient.connect(broker, 4, { clientId: 'publisher' })
  const publish = async (topic: string, messageId: number) => {
    publisher.publish(topic, 'hello', { qos: 1, messageId })
    await publisher.expect('puback')
  }
  await publish('confidential/1', 1)
  const { messageId } = await subscriber.expect('publish')
  await subscriber.send({ cmd: 'puback', messageId: Number(messageId) }).expectQuiet()
  await subscriber.disconnect()
  await publish('confidential/2', 2)
  await publish('other', 3)

  const text = await scrape(broker, data)
  expect(text).not.toContain('confidential')
  expect(text).not.toContain('publisher"')
  const values = samplesOf(text)
  expect(Object.fromEntries([...values].filter(([, value]) => value > 0 && value < 10))).toMatchObject({
    'godwit_published_messages_total{result="matched"}': 2,
    'godwit_published_messages_total{result="unmatched"}': 1,
    godwit_deliveries_total: 2,
    godwit_delivered_messages_total: 1,
    godwit_queued_messages: 1,
    godwit_received_messages_total: 3,
    godwit_clients_connected: 1,
    godwit_sessions: 2,
    godwit_connects_total: 2,
  })
  // Each PUBACK and CONNACK of the persistent session waited for an fsync.
  expect(values.get('godwit_store_commit_duration_seconds_count')).toBeGreaterThanOrEqual(3)
  expect(values.get('godwit_store_free_bytes')).toBeGreaterThan(0)
})

test('a token with the scope metrics is enough, under any host name', async () => {
  const data = temporaryFolder()
  const file = join(data, 'prometheus-token')
  const broker = await startBroker({ data, config: { admin: { ...listener, tokens: [{ file, scope: 'metrics' }] } } })
  const url = broker.node.admin!
  const token = readFileSync(file, 'utf8').trim()
  const statusOf = async (path: string, host: string) => {
    const head = requestHead(url, token, 'GET', path).replace(/^host: .*$/m, `host: ${host}`)
    return (await exchange(url, head)).split('\r\n', 1)[0]
  }
  expect(await statusOf('/metrics', 'broker.example:18083')).toBe('HTTP/1.1 200 OK')
  expect(await statusOf('/readyz', 'broker.example:18083')).toBe('HTTP/1.1 403 Forbidden')
  expect(await statusOf('/v1/refusals', '127.0.0.1')).toBe('HTTP/1.1 403 Forbidden')
})

test('text in labels is escaped, and buckets include the smaller ones', async () => {
  const answer = new MetricsText()
  const commits = new DurationHistogram()
  for (const ms of [0.5, 0.6, 3000, 60_000]) commits.add(ms)
  const { gauge } = metricsFrom<undefined>()
  answer.add([gauge('odd', 'Odd names.', () => [['a"b\\c\nd', 1]], 'name')], undefined)
  answer.add([{ name: 'commit', help: 'Commits.', type: 'histogram', read: () => commits }], undefined)
  const text = await answer.text()
  expect(text).toContain('odd{name="a\\"b\\\\c\\nd"} 1\n')
  const values = samplesOf(text)
  const buckets = ['0.0005', '0.001', '2.5', '5', '10', '+Inf'].map((le) => values.get(`commit_bucket{le="${le}"}`))
  expect(buckets).toEqual([1, 2, 2, 3, 3, 4])
  expect([values.get('commit_count'), values.get('commit_sum')]).toEqual([4, 63.0011])
})

test('of many tenants, those with the most messages are shown', () => {
  const free = { connections: Infinity, sessions: Infinity, subscriptions: Infinity, rates: {} }
  const retained = { messages: Infinity, bytes: Infinity }
  const tenants = new Tenants({ named: new Map(), others: { ...free, retained } })
  for (let i = 0; i < 3 * maxTenants; i++)
    tenants.join(sessionKey(`t${i}`, undefined, 'client'))!.traffic.messagesIn = i
  const shown = busiestTenants(tenants, new RetainedStore(retained), maxTenants)
  expect(shown.length).toBe(maxTenants)
  expect(Math.min(...shown.map(({ messagesIn }) => messagesIn))).toBe(2 * maxTenants)
})
