import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { defaultDeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { both, SimulatedPair } from '../../../outputs/bridges/simulated-pair.ts'
import { listOf, Site } from '../kit.ts'

const topics = [new DeviceTopic('t/%d', undefined, 60_000)]

test.each([
  ['an own bridge', 'here', 'there', 'bridge'],
  ['the bridge of another broker', 'there', 'here', 'mqtt'],
] as const)('%s is a gateway, and its copies of retained messages are no reports', (_, hub, site, kind) => {
  const pair = new SimulatedPair({ ...both(), cleanStart: true })
  const { broker } = pair.world.machine(hub)
  const sensors = () => listOf(broker).filter(({ naming }) => naming === 'topic')
  broker.devices.configure({ ...defaultDeviceSettings, topics })
  pair.world.run(5000)
  pair.publish(site, 't/door', 'open', 1, { retain: true })
  pair.world.run(5000)
  expect(sensors()).toMatchObject([{ id: 'door', state: 'active', gateway: { kind, isConnected: true } }])
  pair.cut()
  // A bridge that sends has a buffer, from which such a message would arrive as a report.
  if (kind === 'bridge') pair.publish(site, 't/old', 'x', 1, { retain: true })
  pair.world.run(70_000)
  expect(sensors()).toMatchObject([{ state: 'silent', isConnected: false }])
  pair.reconnect(30_000)
  expect(pair.retained(hub)).toEqual(pair.retained(site))
  expect(sensors()).toMatchObject([{ id: 'door', state: 'silent', isConnected: true }])
})

test('a marked copy is no report', () => {
  const site = new Site(undefined, { topics })
  const properties = { userProperties: { 'godwit-id': 'retained' } }
  site.client('bridge').publish('t/old', 'x', { retain: true, properties }).publish('t/new', 'x', { retain: true })
  expect(Object.keys(site.states)).toEqual(['bridge', 'new'])
})

test('of a bridge that marks no copies, the first repetition of a retained message is no report', () => {
  const site = new Site(undefined, { topics })
  const connect = () => site.client('mosquitto', { bridgeMode: true } as object, 4)
  const retain = { retain: true }
  connect().publish('t/door', 'open', retain).publish('t/lamp', 'on', retain).close()
  site.advance(70_000)
  const bridge = connect().publish('t/door', 'open', retain).publish('t/lamp', 'off', retain)
  expect(site.states).toMatchObject({ door: 'silent+', lamp: 'active+' })
  bridge.publish('t/door', 'open', retain)
  expect(site.states.door).toBe('active+')
})
