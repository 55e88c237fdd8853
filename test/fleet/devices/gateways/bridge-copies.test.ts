import { expect, test } from 'vitest'
import { streamDefaults } from '../../../../src/destinations/definition.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { Site } from '../kit.ts'

const topics = [new DeviceTopic('t/%d', undefined, 60_000)]
const will = { topic: '$SYS/broker/connection/site/state', payload: Buffer.from('0'), qos: 1, retain: true } as const
const clients = {
  'MQTT 3.1.1': [{ bridgeMode: true, will }, 4],
  'MQTT 5': [{ will }, 5],
  'no notifications': [{ bridgeMode: true }, 4],
  'no bridge': [{}, 4],
} as const

/** A publication as `NAME PAYLOAD PACKET_ID`, where 0 means QoS 0; the id of an UNSUBSCRIBE; or a pause. */
type Step = string | number | { readonly ms: number }

/** `door` and `lamp` have reported `1` and gone silent, and then the client reconnects. */
function reconnect(kind: keyof typeof clients, steps: readonly Step[]) {
  const site = new Site(undefined, { topics })
  const [options, version]: readonly [object, 4 | 5] = clients[kind]
  site.broker.destinations.declare('$stream/s', { ...streamDefaults, filter: 't/#' }, 'api')
  site
    .client('site', options, version)
    .publish('t/door', '1', { retain: true })
    .publish('t/lamp', '1', { retain: true })
    .close()
  site.advance(70_000)
  const [reader, subscriber] = [
    site.client('reader').subscribe('$stream/s'),
    site.client('subscriber').subscribe('t/#'),
  ]
  site.advance(100)
  for (const one of [reader, subscriber]) one.takePackets()
  const client = site.client('site', options, version)
  for (const step of steps)
    if (typeof step === 'number') client.send({ cmd: 'unsubscribe', messageId: step, unsubscriptions: ['t/#'] })
    else if (typeof step === 'object') site.advance(step.ms)
    else {
      const [name, payload, id] = step.split(' ')
      client.publish(`t/${name}`, payload, { retain: true, qos: id === '0' ? 0 : 1, messageId: Number(id) })
    }
  site.advance(1000)
  // A copy cannot be told from a new reading with the same payload, so no recipient may miss it.
  for (const one of [reader, subscriber])
    expect(one.takePackets()).toHaveLength(steps.filter((step) => typeof step === 'string').length)
  return ['door', 'lamp'].filter((id) => site.device(id)!.state === 'active')
}

const backlog = [20, 'door 1 10', 'lamp 1 11', 'lamp 2 12', 'door 1 13', 'lamp 2 14', 'door 1 21', 'lamp 2 22']

test.for<[string, keyof typeof clients, Step[], active: string[]]>([
  ['copies of several attempts', 'MQTT 3.1.1', backlog, ['lamp']],
  ['copies of several attempts', 'MQTT 5', backlog, ['lamp']],
  ['copies of several attempts', 'no notifications', backlog, ['lamp']],
  ['an equal reading after them', 'MQTT 3.1.1', [...backlog, 'door 1 23'], ['door', 'lamp']],
  ['copies before the backlog', 'MQTT 3.1.1', [8, 'door 1 9', 'door 1 5', 'lamp 1 6', 'lamp 1 10'], []],
  ['an equal reading after those', 'MQTT 3.1.1', [8, 'door 1 9', 'door 1 5', 'door 1 10'], ['door']],
  ['new ids that reach the backlog', 'MQTT 3.1.1', [8, 'door 1 9', 'lamp 2 30000', 'lamp 2 60000'], ['lamp']],
  ['ids that wrap', 'MQTT 3.1.1', [3, 'door 1 65534', 'door 1 65535', 'door 1 4'], []],
  ['QoS 0', 'MQTT 3.1.1', [5, 'door 1 0', 'lamp 1 0', 'lamp 1 0'], ['lamp']],
  ['QoS 0 beside a backlog', 'MQTT 3.1.1', [5, 'lamp 1 0', 'door 1 3', 'door 1 6', 'lamp 1 0'], ['lamp']],
  ['a late copy', 'MQTT 3.1.1', [5, { ms: 20_000 }, 'door 1 6'], []],
  ['ids that are reused', 'no notifications', [5, 'lamp 2 1', 'lamp 2 1', 'lamp 2 1', 'lamp 2 1'], ['lamp']],
  ['requests with ids of their own', 'no notifications', [65_002, 'door 1 60000'], []],
  ['equal readings', 'no bridge', [20, 'door 1 10', 'door 1 21'], ['door']],
])('the devices that count as active after %s (%s)', ([, kind, steps, active]) => {
  expect(reconnect(kind, steps)).toEqual(active)
})
