import { describe, expect, test } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { brokerWithQueue, startAdministered } from './administered.ts'

describe('trace', () => {
  test('a topic: the way of a message to each client, with payloads only if asked for', async () => {
    const { start, publisher, ...broker } = await brokerWithQueue()
    const plain = start(['trace', 'topic', 'plant/+', '--interval', '0.1'])
    const full = start(['trace', 'topic', 'plant/light', '--interval', '0.1', '--payload', '--json'])
    await Promise.all([plain.err.until('Ctrl-C'), full.err.until('Ctrl-C')])
    const other = await RawClient.connect(broker, 5, { clientId: 'other' })
    await other.subscribe('plant/light', 1)
    publisher.publish('elsewhere', 'x').publish('plant/light', 'dim\u001b', { qos: 1, messageId: 2 })
    const { messageId } = await other.expect('publish')
    other.send({ cmd: 'puback', messageId: messageId as number })
    await Promise.all([plain.out.until('PUBACK'), full.out.until('PUBACK')])
    for (const command of [plain, full]) command.signal('SIGINT')
    expect([await plain.code, await full.code]).toEqual([130, 130])
    const lines = plain.out.text
      .trimEnd()
      .split('\n')
      .map((line) => line.slice(13).replace(/ +/g, ' '))
    expect(lines).toEqual([
      'alone PUBLISH switch plant/light QoS 1: 4 bytes',
      'alone routed switch plant/light QoS 1: 2 recipients on this node',
      expect.stringMatching(/^alone (queued lamp|sent other) plant\/light QoS 1: /) as string,
      expect.stringMatching(/^alone (queued lamp|sent other) plant\/light QoS 1: /) as string,
      expect.stringMatching(/^alone PUBACK other plant\/light: packet id \d+$/) as string,
    ])
    expect(full.out.text).toContain('"payload":"dim\\u001b"')
  })

  test('a client, from CONNECT to its end', async () => {
    const { start, ...broker } = await startAdministered()
    const command = start(['trace', 'client', 'lamp', '--interval', '0.1'])
    await command.err.until('Ctrl-C')
    const lamp = await RawClient.connect(broker, 5, { clientId: 'lamp' })
    await lamp.subscribe('a', 1)
    lamp.publish('$SYS/no', 'x')
    await lamp.disconnect()
    await command.out.until('closed')
    command.signal('SIGTERM')
    await command.code
    const steps = command.out.text
      .trimEnd()
      .split('\n')
      .map((line) => line.split(/ +/)[2])
    expect(steps).toEqual(['CONNECT', 'accepted', 'SUBSCRIBE', 'refused', 'closed'])
  })

  test('an address', async () => {
    const { start, ...broker } = await startAdministered()
    const command = start(['trace', 'ip', '127.0.0.1', '--interval', '0.1'])
    await command.err.until('Ctrl-C')
    await RawClient.connect(broker, 5, { clientId: 'lamp' })
    await command.out.until('accepted')
    command.signal('SIGINT')
    expect(command.out.text).toMatch(/CONNECT +lamp from 127\.0\.0\.1:\d+: MQTT 5\.0/)
    await command.code
  })
})
