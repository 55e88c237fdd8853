import { connectAsync } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { type BrokerOptions, createBroker } from '../../src/index.ts'

async function start(options: BrokerOptions = {}) {
  const broker = await createBroker({ listen: 'tcp://127.0.0.1:0', ...options })
  onTestFinished(() => broker.close())
  return broker
}

test.for([undefined, null, 0, ''])('a hook that returns %j denies', async (answer) => {
  const { listeners } = await start({ authenticate: () => answer as never })
  await expect(connectAsync(listeners[0]!.url, { reconnectPeriod: 0 })).rejects.toThrow('refused')
})

test('a method without dryRun refuses that option', async () => {
  const broker = await start()
  await broker.queues.set('q', { filter: 'j' })
  broker.publish({ topic: 'j', payload: 'x', qos: 1 })
  const untyped = broker.queues as Record<'purge' | 'delete', (name: string, options: object) => Promise<unknown>>
  for (const method of ['purge', 'delete'] as const)
    await expect(untyped[method]('q', { dryRun: true })).rejects.toThrow('dryRun')
  expect(await broker.queues.get('q')).toMatchObject({ messages: 1 })
})

test('a payload of a wrong type is named', async () => {
  const broker = await start()
  expect(() => broker.publish({ topic: 't', payload: { a: 1 } as never })).toThrow('payload: must be')
})
