import { expect, test } from 'vitest'
import { Message } from '../../../../src/base/message/message.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { BridgeSource } from '../../../../src/fleet/devices/gateways/reporter.ts'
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

test.each(['laptop', 'door', '$bridge/site'])('the anonymous client %s does not get the device of a bridge', (id) => {
  const site = new Site(undefined, { topics })
  const { devices, parts } = site.broker
  const bridge = new BridgeSource('$bridge/site', undefined)
  const report = () => devices.imported(bridge, new Message(parts.topics.named('t/door'), 0, false, Buffer.from('x')))
  const expectDoor = (state: string): void => {
    const door = site.device('door')!
    expect([door, devices.reports.gatewayOf(door)]).toMatchObject([{ state, gateway: { kind: 'bridge' } }, undefined])
  }
  report()
  site.advance(5000)
  const client = site.client(id).subscribe('t/+/set')
  for (let round = 0; round < 3; round++) {
    report()
    client.publish('t/door', 'x').publish('t/door', 'x')
    site.advance(30_000)
    expectDoor('active')
  }
  devices.sourceClosed(bridge, 'lost')
  site.advance(70_000)
  client.publish('t/door', 'x').publish('t/door', 'x')
  // The list counts each message of a client for the device with its id.
  expectDoor(id === 'door' ? 'active' : 'silent')
  expect(site.device('door')!.lastRefusal!.reason).toContain('a client without a user has published')
  devices.remove(site.device('door')!)
  client.publish('t/door', 'x')
  expect(site.device('door')!.gateway?.kind).toBe(id === 'door' ? undefined : 'mqtt')
})
