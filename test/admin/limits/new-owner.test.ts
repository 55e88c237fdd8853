import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { deviceKey } from '../../../src/fleet/devices/keys.ts'
import { customerNode, idsOf } from './kit.ts'

const off = { to: { all: true }, topic: 'set/%d', payload: 'off' } as const
const toGlobex = (id: string) => ({ id, attributes: { customer: 'globex' } })

test('a waiting command does not follow a device to another customer, and holds nothing back there', async () => {
  const { acme, globex, operator, connect } = await customerNode()
  const { id } = await acme.call(api.commands.send, off)
  await operator.call(api.devices.set, toGlobex('acme-1'))
  await globex.call(api.commands.send, { ...off, payload: 'on' })
  const [moved, kept] = [await connect('acme-1'), await connect('acme-2')]
  await expect.poll(() => [moved.received.at(-1), kept.received]).toEqual(['set/acme-1 on', ['set/acme-2 off']])
  expect(moved.received).toEqual(['set/acme-1 on'])
  expect((await acme.call(api.commands.devices, { id })).items[0]).toMatchObject({
    id: 'acme-1',
    status: 'failed',
    reason: 'beyond-limit',
  })
})

test("the new owner of a device does not see the former owner's commands, and a wider limit does", async () => {
  const { acme, globex, operator, withToken } = await customerNode()
  const north = await withToken({ name: 'north', scope: 'inspect', group: 'north' })
  const { id } = await acme.call(api.commands.send, { ...off, name: 'secret', devicesPerMinute: 1 })
  await acme.call(api.commands.pause, { id })
  expect(await north.call(api.commands.show, { id })).toMatchObject({ name: 'secret', total: 1 })

  await operator.call(api.devices.set, toGlobex('acme-1'))
  expect(await globex.call(api.commands.list, {})).toMatchObject({ items: [], total: 0 })
  expect(await globex.call(api.commands.ofDevice, { id: 'acme-1' })).toMatchObject({ items: [], total: 0 })
  for (const route of [api.commands.show, api.commands.devices])
    expect(await globex.send(route, { id })).toMatchObject({ status: 404 })
  expect(JSON.stringify(await globex.call(api.commands.preview, off))).not.toContain('secret')
})

test("the new owner of a device reads neither the payload of the operator's command nor its answer", async () => {
  const { globex, operator, connect } = await customerNode()
  const device = await connect('acme-1')
  const question = { ...off, payload: 'secret key', answerTopic: 'result/%d', anyAnswer: true }
  const { id } = await operator.call(api.commands.send, question)
  await expect.poll(() => device.received).toHaveLength(1)
  await device.publish('result/acme-1', 'secret position')
  await operator.call(api.devices.set, toGlobex('acme-1'))
  for (const [route, input] of [
    [api.commands.show, { id }],
    [api.commands.devices, { id }],
    [api.commands.ofDevice, { id: 'acme-1' }],
  ] as const) {
    expect(JSON.stringify(await operator.send(route, input))).toContain('secret')
    const shown = await globex.send(route, input)
    expect(shown.status).toBe(200)
    expect(JSON.stringify(shown)).not.toContain('secret')
  }
})

test('the new owner of an imported device does not see the name of the former one', async () => {
  const { globex, operator, connect } = await customerNode()
  await connect('acme-1')
  await operator.call(api.devices.set, toGlobex('acme-1'))
  expect(await operator.call(api.devices.show, { id: 'acme-1' })).toMatchObject({
    userAttributes: { customer: 'acme' },
  })
  const shown = await globex.call(api.devices.show, { id: 'acme-1' })
  const changed = await globex.call(api.devices.set, { id: 'acme-1', attributes: { room: '1' } })
  expect(JSON.stringify([shown, changed])).not.toContain('"acme"')
})

test.each([
  ['before its first connection', false],
  ['after it has connected', true],
])('an enrolled user does not belong to the customer of a removed user that was assigned %s', async (_, connects) => {
  const { acme, operator, withToken, connect, node } = await customerNode()
  const station = await withToken({ name: 'station', scope: 'enrol', groups: ['meters'] })
  const user = { name: 'meter', password: 'pw' }
  await station.call(api.access.addUser, user)
  if (connects) await (await connect('meter')).end()
  await expect.poll(() => node.clients).toBe(0)
  await operator.call(api.devices.set, { id: 'meter', attributes: { customer: 'acme' } })
  await operator.call(api.access.deleteUser, { name: 'meter' })
  await station.call(api.access.addUser, user)
  expect(idsOf(await acme.call(api.devices.list, {}))).toEqual(['acme-1', 'acme-2'])
  await connect('meter')
  expect(idsOf(await acme.call(api.devices.list, {}))).toEqual(['acme-1', 'acme-2'])
  const live = node.broker.devices.live.find(deviceKey({ id: 'meter', user: 'meter', tenant: undefined }))
  expect(live!.attribute('customer')).toBeUndefined()
})

test.each([
  [{ where: 'customer=ac*,site=a\\,b' }, 'serial-7'],
  [{ where: 'customer=acme' }, ''],
  [{ group: 'north' }, 'serial-7'],
])('a command with the limit %j reaches a user that first connects with the ID "%s"', async (limit, clientId) => {
  const { operator, withToken, connect } = await customerNode()
  await operator.call(api.devices.set, { id: 'acme-1', attributes: { site: 'a,b' } })
  const { call } = await withToken({ name: 'portal', scope: 'command', ...limit })
  await call(api.commands.send, { ...off, to: { devices: ['acme-1'] }, topic: 'set/%u' })
  const { received } = await connect('acme-1', clientId)
  await expect.poll(() => received).toEqual(['set/acme-1 off'])
})
