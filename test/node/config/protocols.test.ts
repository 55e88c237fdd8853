import { expect, test, vi } from 'vitest'
import { addressUrl, type ListenAddress, parseAddress } from '../../../src/node/config/listener.ts'
import { loadProtocols, protocols } from '../../../src/node/config/protocols.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

const addressOf = (url: string): ListenAddress => parseAddress(url) as ListenAddress

test.each([
  ['mqtt://a', 'tcp://a:1883', 'tcp', undefined],
  ['ssl://a', 'tls://a:8883', 'tls', undefined],
  ['ws://a', 'ws://a:8083/mqtt', 'ws', undefined],
  ['wss://a/b', 'wss://a:8084/b', 'wss', undefined],
  ['KAFKA://a/', 'kafka://a:9092', 'tcp', 'kafka'],
  ['kafkas://a', 'kafkas://a:9093', 'tls', 'kafka'],
  ['amqp://a', 'amqp://a:5672', 'tcp', 'amqp'],
  ['amqps://a/', 'amqps://a:5671', 'tls', 'amqp'],
  ['stomp://a', 'stomp://a:61613', 'tcp', 'stomp'],
  ['stomps://a', 'stomps://a:61614', 'tls', 'stomp'],
])('%s is %s', (given, url, transport, protocol) => {
  const address = addressOf(given)
  expect([addressUrl(address), address.transport, address.protocol]).toEqual([url, transport, protocol])
})

test('no scheme is in two rows, and an unknown one gets the list of all', () => {
  const schemes = Object.values(protocols).flatMap((row) => row.schemes.map(([scheme]) => scheme))
  expect(schemes).toEqual([...new Set(schemes)])
  expect(parseAddress('http://a')).toBe(
    'the scheme must be tcp://, tls://, ws://, wss://, kafka://, kafkas://, amqp://, amqps://, stomp:// or stomps://: use the form tcp://127.0.0.1:1883',
  )
})

test('only a protocol with a listener is loaded', async () => {
  const loaded = async (...urls: string[]) => [...(await loadProtocols(urls.map(addressOf))).keys()]
  expect(await loaded('tcp://a', 'ws://a')).toEqual([])
  expect(await loaded('tcp://a', 'kafka://a', 'kafkas://a')).toEqual(['kafka'])
})

test('the servers of all protocols get the ticks', () => {
  const server = new InProcessBroker()
  const ticks = [vi.fn<() => void>(), vi.fn<() => void>()]
  for (const [at, tick] of ticks.entries())
    server.broker.protocols.set(`other-${at}`, { accept: () => expect.unreachable(), tick })
  server.advance(1000)
  for (const tick of ticks) expect(tick).toHaveBeenCalled()
})
