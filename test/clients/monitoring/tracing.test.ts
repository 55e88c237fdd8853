import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { startBroker, temporaryFolder, type TestBroker } from '../../support/broker.ts'
import { Condition } from '../../support/condition.ts'
import { RawClient } from '../../support/raw.ts'

interface ReceivedSpan {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly traceState?: string
  readonly name: string
  readonly startTimeUnixNano: string
  readonly endTimeUnixNano: string
  readonly attributes: readonly { key: string; value: { stringValue?: string; intValue?: number } }[]
  readonly status: { code?: number; message?: string }
}

interface ExportRequest {
  readonly resourceSpans: readonly {
    readonly resource: { readonly attributes: ReceivedSpan['attributes'] }
    readonly scopeSpans: readonly { readonly spans: readonly ReceivedSpan[] }[]
  }[]
}

/** An OpenTelemetry collector that records what it receives. */
class Collector {
  readonly spans: ReceivedSpan[] = []
  readonly requests: string[] = []
  readonly #changed = new Condition()

  static async start(status = 200): Promise<{ collector: Collector; url: string }> {
    const collector = new Collector()
    const server = createServer((request, response) => {
      let body = ''
      request.on('data', (chunk) => (body += String(chunk)))
      request.on('end', () => {
        const { authorization, 'content-type': type } = request.headers
        collector.requests.push([request.method, request.url, type, authorization].join(' '))
        const { resourceSpans } = JSON.parse(body) as ExportRequest
        for (const { scopeSpans } of resourceSpans) for (const { spans } of scopeSpans) collector.spans.push(...spans)
        response.writeHead(status, { 'content-type': 'application/json' }).end('{}')
        collector.#changed.notifyAll()
      })
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void server.close())
    return { collector, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1/traces` }
  }

  async until(count: number): Promise<readonly ReceivedSpan[]> {
    await this.#changed.until(
      () => this.spans.length >= count,
      () => `${count} spans: ${this.spans.map(({ name }) => name).join(' ')}`,
    )
    return this.spans
  }
}

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736'
const parentId = '00f067aa0ba902b7'
const context = (flags: string) => ({
  userProperties: { colour: 'red', traceparent: `00-${traceId}-${parentId}-${flags}`, tracestate: 'vendor=1' },
})

function tracedBroker(url: string, sampleRatio: number, data?: string): Promise<TestBroker> {
  const tracing = { url, sampleRatio, headers: { authorization: 'Bearer secret' } }
  return startBroker({ ...(data !== undefined && { data }), config: { tracing } })
}

const attribute = (span: ReceivedSpan, name: string) =>
  Object.values(span.attributes.find(({ key }) => key === name)?.value ?? {})[0]

test('a message with trace context: spans for publish, route and each delivery, and the context is passed on', async () => {
  const { collector, url } = await Collector.start()
  const broker = await tracedBroker(url, 0)
  const subscriber = await RawClient.connect(broker, 5, { clientId: 'subscriber' })
  await subscriber.subscribe('plant/#', 1)
  const old = await RawClient.connect(broker, 4, { clientId: 'old' })
  await old.subscribe('plant/#', 0)
  const publisher = await RawClient.connect(broker, 5, { clientId: 'publisher' })
  publisher.publish('plant/1', 'hello', { qos: 1, messageId: 7, properties: context('01') })
  await publisher.expect('puback')
  const { properties, messageId } = await subscriber.expect('publish')
  expect(properties).toEqual(context('01'))
  await subscriber.send({ cmd: 'puback', messageId: Number(messageId) }).expectQuiet()

  const spans = await collector.until(4)
  const [publish, route, ...deliveries] = ['publish', 'route', 'deliver'].flatMap((name) =>
    spans.filter((span) => span.name === name),
  )
  expect(deliveries.map((span) => attribute(span, 'messaging.client.id')).sort()).toEqual(['old', 'subscriber'])
  expect(spans.map((span) => [span.traceId, span.traceState, span.status])).toEqual(
    spans.map(() => [traceId, 'vendor=1', {}]),
  )
  expect([publish, route, ...deliveries].map((span) => span?.parentSpanId)).toEqual([
    parentId,
    publish!.spanId,
    route!.spanId,
    route!.spanId,
  ])
  expect(attribute(publish!, 'messaging.destination.name')).toBe('plant/1')
  expect(Math.abs(Number(publish!.startTimeUnixNano) / 1e6 - Date.now())).toBeLessThan(60_000)
  for (const { startTimeUnixNano, endTimeUnixNano } of spans)
    expect(BigInt(endTimeUnixNano)).toBeGreaterThanOrEqual(BigInt(startTimeUnixNano))
  expect(new Set(collector.requests)).toEqual(new Set(['POST /v1/traces application/json Bearer secret']))
})

test('a message that waited on disk over a restart belongs to the trace of its publisher', async () => {
  const { collector, url } = await Collector.start()
  const data = temporaryFolder()
  const before = await tracedBroker(url, 0, data)
  const session = { clientId: 'away', clean: false, properties: { sessionExpiryInterval: 100 } }
  const first = await RawClient.connect(before, 5, session)
  await first.subscribe('plant/#', 1)
  await first.disconnect()
  const publisher = await RawClient.connect(before, 5)
  publisher.publish('plant/1', 'hello', { qos: 1, messageId: 7, properties: context('01') })
  await publisher.expect('puback')
  await before.node.close()
  expect(collector.spans.map(({ name }) => name).sort()).toEqual(['publish', 'route'])

  const again = await RawClient.connect(await tracedBroker(url, 0, data), 5, session)
  const { messageId } = await again.expect('publish')
  again.send({ cmd: 'puback', messageId: Number(messageId) })
  const deliver = (await collector.until(3))[2]!
  expect([deliver.name, deliver.traceId, deliver.parentSpanId]).toEqual(['deliver', traceId, parentId])
})

test('without a valid context the ratio decides; a context that is not sampled is not traced', async () => {
  const { collector, url } = await Collector.start()
  const broker = await tracedBroker(url, 1)
  const publisher = await RawClient.connect(broker, 5)
  publisher.publish('unsampled', '', { properties: context('00') })
  publisher.publish('invalid', '', { properties: { userProperties: { traceparent: `00-${'0'.repeat(32)}-1-01` } } })
  publisher.publish('plain', '')
  const spans = await collector.until(4)
  const published = spans.filter(({ name }) => name === 'publish')
  expect(published.map((span) => attribute(span, 'messaging.destination.name'))).toEqual(['invalid', 'plain'])
  expect(published.map(({ parentSpanId }) => parentSpanId)).toEqual([undefined, undefined])
  expect(new Set(published.map((span) => span.traceId)).size).toBe(2)
})

test('a refused message, and one without an acknowledgement, have an error', async () => {
  const { collector, url } = await Collector.start()
  const broker = await tracedBroker(url, 1)
  const subscriber = await RawClient.connect(broker, 5, { clientId: 'subscriber' })
  await subscriber.subscribe('a', 1)
  const publisher = await RawClient.connect(broker, 5)
  publisher.publish('$SYS/a', '', { qos: 1, messageId: 1 }).publish('a', '', { qos: 1, messageId: 2 })
  await subscriber.expect('publish')
  await subscriber.drop()
  const failed = (await collector.until(4)).filter(({ status }) => status.code === 2)
  expect(failed.map(({ name, status }) => `${name}: ${status.message}`)).toEqual([
    'publish: notAuthorized',
    'deliver: the connection was closed before the acknowledgement',
  ])
})

test('a collector that refuses spans is named in the log once, and does not delay the end of the broker', async () => {
  const { collector, url } = await Collector.start(400)
  const broker = await tracedBroker(url, 1)
  const publisher = await RawClient.connect(broker, 5)
  for (const topic of ['a', 'b']) {
    await publisher.publish(topic).expectQuiet()
    await collector.until(collector.spans.length + 1)
  }
  await broker.node.close()
  const warnings = broker.log.filter(({ level }) => level === 'warn')
  expect(warnings).toEqual([
    expect.objectContaining({ fields: { reason: 'it responded with status 400' } }),
    expect.objectContaining({ fields: { dropped: 4 } }),
  ])
})
