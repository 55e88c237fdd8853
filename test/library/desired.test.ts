import { expect, test } from 'vitest'
import { Collected, connect, start, watch } from './support.ts'

const devices = {
  attributes: { interval: { filter: 'devices/+/status', value: 'payload.interval' } },
  desired: { config: { attributes: ['interval'], topic: 'devices/%d/config' } },
}

test('an application sets a desired value, sees it converge, and removes it', async () => {
  const { broker } = await start({}, { devices })
  const events = await watch(broker, '$events/desired/+')
  const meter = await connect(broker, { clientId: 'meter-1' })
  const received = new Collected<string>()
  meter.on('message', (_topic, payload) => received.add(String(payload)))
  await meter.subscribeAsync('devices/meter-1/config', { qos: 1 })
  await meter.publishAsync('devices/meter-1/status', '{"interval":900}', { qos: 1 })

  const { id, ...accepted } = await broker.desired.set({ to: { id: 'meter-*' }, values: { interval: 300 } })
  expect(accepted).toMatchObject({ total: 1, drifted: 1 })
  expect(await received.until(1)).toEqual(['{"interval":300}'])
  expect((await broker.devices.show('meter-1'))?.desired).toMatchObject({
    state: 'pending',
    values: { interval: { desired: '300', reported: '900', desiredSince: expect.any(String) as unknown } },
  })

  await meter.publishAsync('devices/meter-1/status', '{"interval":300}', { qos: 1 })
  expect((await events.until(2))[1]).toContain('"state":"in-sync"')
  expect((await broker.desired.show(id!))?.counts).toEqual({ total: 1, 'in-sync': 1, pending: 0, stuck: 0 })

  expect((await broker.desired.delete(id!)).removed).toMatchObject([{ id }])
  expect((await broker.desired.list()).items).toEqual([])
})
