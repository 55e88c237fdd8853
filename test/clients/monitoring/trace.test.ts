import { expect, test } from 'vitest'
import { Message } from '../../../src/base/message/message.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'

test.each([
  ['client', 'lamp'],
  ['topic', 't/#'],
  ['ip', '192.0.2.1'],
] as const)('a trace of a %s shows the retained messages of a new subscription', (kind, value) => {
  const server = new InProcessBroker()
  const { packetTrace } = server.broker.parts
  const publisher = server.client('publisher')
  const lamp = server.client('lamp', { properties: { receiveMaximum: 1, maximumPacketSize: 100 } })
  for (const [at, qos] of [0, 0, 1, 1].entries())
    publisher.publish(`t/${at}`, 'x'.repeat(at === 1 ? 100 : 1), { retain: true, qos, messageId: 1 })
  packetTrace.start({ kind, value }, 60, false)
  for (const at of [0, 1, 2, 3]) lamp.subscribe(`t/${at}`, 1)
  lamp.send({ cmd: 'puback', messageId: 1 })
  expect(packetTrace.read({ kind, value }, 0).steps.filter(({ step }) => step !== 'SUBSCRIBE')).toMatchObject([
    { step: 'sent', client: 'lamp', topic: 't/0', qos: 0, detail: 'retained' },
    { step: 'dropped', topic: 't/1', detail: 'retained, too-large' },
    { step: 'sent', topic: 't/2', qos: 1 },
    { step: 'queued', topic: 't/3' },
    { step: 'PUBACK', topic: 't/2' },
  ])
})

test('a trace shows the message of a bridge, whose connection has no address', () => {
  const { broker } = new InProcessBroker()
  const { packetTrace, topics } = broker.parts
  const bridge = { clientId: '$bridge/site', connection: { hold() {}, release() {} } }
  const message = new Message(topics.named('t/a'), 0, false, Buffer.from('x'), 0, 1, undefined, Infinity, bridge)
  packetTrace.start({ kind: 'topic', value: 't/#' }, 60, false)
  broker.publishing.submit('bridge', message)
  expect(packetTrace.read({ kind: 'topic', value: 't/#' }, 0).steps).toMatchObject([
    { step: 'PUBLISH', client: '$bridge/site' },
    { step: 'routed' },
  ])
})
