import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { readingsOf } from '../../src/cli/commands/simulate/readings.ts'
import { startBroker } from '../support/broker.ts'
import { accept, startScripted } from './brokers.ts'
import { Godwit, godwit } from './godwit.ts'

function simulate(port: number, flags: string): string[] {
  return `simulate mqtt://127.0.0.1:${port} --interval 0.01 --json ${flags}`.split(' ')
}

test('a subscriber gets the readings of the seed, and a will for each drop', async () => {
  const { port, node } = await startBroker()
  const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, { reconnectPeriod: 0 })
  onTestFinished(() => void client.end(true))
  const received: Record<string, string[]> = {}
  client.on('message', (topic, payload) => (received[topic] ??= []).push(String(payload)))
  await client.subscribeAsync('simulate/2/#')
  const { code, out } = await godwit(simulate(port, '-n 3 --seconds 0.1 --drop 30 --seed 7'))
  expect([code, JSON.parse(out)]).toMatchObject([0, { readings: 30, failures: 0 }])
  await client.unsubscribeAsync('simulate/2/#')
  const readings = [...readingsOf(7, 2, 10, 30)]
  expect(readings).not.toEqual([...readingsOf(8, 2, 10, 30)])
  expect(received['simulate/2/telemetry']).toEqual(readings.map(({ telemetry }) => JSON.stringify(telemetry)))
  const reconnects = readings.flatMap(({ drops }) => (drops ? ['offline', 'online'] : []))
  expect(reconnects).not.toEqual([])
  expect(received['simulate/2/status']).toEqual(['online', ...reconnects, ''])
  expect(node.broker.retained.size).toBe(0)
})

test.each([
  ['-V 5', 0],
  ['--keep', 4],
])('Ctrl-C with %s leaves %i retained messages', async (flags, left) => {
  const { port, node } = await startBroker()
  const command = new Godwit(simulate(port, `-n 2 ${flags}`))
  await expect.poll(() => node.broker.retained.size).toBe(4)
  command.signal('SIGINT')
  expect([await command.code, node.broker.retained.size, command.listening]).toEqual([130, left, 0])
})

test('a device reconnects after a failure, which is counted', async () => {
  const port = await startScripted((packet, conversation) => {
    if (packet.cmd === 'publish' && String(packet.payload).includes('"sequence":1')) conversation.socket.destroy()
    else accept(packet, conversation)
  })
  const { code, out } = await godwit(simulate(port, '-n 1 -V 5 --seconds 0.03 --drop 0'))
  expect([code, JSON.parse(out)]).toMatchObject([1, { connects: 2, readings: 2, failures: 1 }])
})

test('a broker that does not answer ends the simulation', async () => {
  const port = await startScripted(() => {})
  expect(await godwit(simulate(port, '--timeout 0.1'))).toEqual({
    code: 27,
    out: '',
    err: 'error: no response within 0.1 s\n',
  })
})
