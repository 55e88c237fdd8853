import { expect, test } from 'vitest'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { textCodec } from '../../../src/store/tables/codecs.ts'
import { acknowledge, Plant } from '../commands/delivery/kit.ts'
import { listOf } from './kit.ts'

/** Written by 0.6.0: two nameless devices with their own users, and a bridge. Each has an attribute and an open command. The row of a tool is added. */
const tables = {
  devices: [
    ['u\u0001site', '\u0001f\u00011\u0001\u0001\u0001\u0001\u0001\u0001\u0001\u0001\u000112w\u0002floor\u0002=2'],
    [
      'd\u0001library',
      '\u0001f\u00011\u0001uk\u0001uk\u0001\u0001\u0001\u000112w\u0002uk\u0002\u0002\u0002\u0002\u0002mqttjs_0123abcd\u0002192.0.2.1:1\u0001uk\u0002192.0.2.1:1\u0002the client closed without DISCONNECT\u0001\u000112w\u0002floor\u0002=2',
    ],
    [
      'd\u0001library\u0001godwit-sub-0123abcd',
      '\u0001f\u0001\u0001rs\u0001rs\u0001\u0001\u0001\u000112w\u0002rs\u0002\u0002\u0002\u00021\u0002\u0002192.0.2.1:1\u0001rs\u0002192.0.2.1:1\u0002the client closed without DISCONNECT\u0001\u0001',
    ],
    ['r\u00010\u00010', '1400'],
    [
      'd\u0001empty',
      '\u0001f\u00011\u0001rs\u0001rs\u0001\u0001\u0001\u000112w\u0002rs\u0002\u0002\u0002\u0002\u0002auto-000000000000000000000000\u0002192.0.2.1:1\u0001rs\u0002192.0.2.1:1\u0002the client closed without DISCONNECT\u0001\u000112w\u0002floor\u0002=2',
    ],
    [
      'd\u0001site\u0001site.central',
      '\u0001f\u00011\u0001xc\u0001104\u0001\u0001\u0001\u000112w\u0002104\u0002\u0002\u0002\u00021\u0002\u0002192.0.2.1:1\u0001104\u0002192.0.2.1:1\u0002the client closed without DISCONNECT\u0002xc\u0002192.0.2.1:1\u0002the client closed without DISCONNECT\u0001\u000112w\u0002floor\u0002=2',
    ],
  ],
  commands: [
    [
      '00000012w00000000n0',
      '\u0002d\u0001empty\u0002~f\u0002d\u0001library\u0002~f\u0002d\u0001site\u0001site.central\u0002=f',
    ],
    ['00000012w00000000o0', '000000012wo---000000012wo---000000012wo---'],
    [
      '00000012w00000000h',
      'zzzzzzzzz{"topic":"set/%u","expiresSeconds":86400,"expectsAnswer":false,"selection":"test","createdMs":1400,"expiresMs":86401400,"size":3,"payload":"b2Zm"}',
    ],
  ],
} as const

function upgraded(): Plant {
  const store = new MemoryStore()
  for (const name of ['devices', 'commands'] as const)
    for (const [key, row] of tables[name]) store.table(name, textCodec).set(key, row)
  const plant = new Plant({ empty: {}, library: {}, site: {} }, {}, { store })
  plant.broker.restore({ sessions: [], retained: [] })
  plant.advance(20_000)
  return plant
}

test('nameless devices and bridges of 0.6.0 are listed with their attributes', () => {
  expect(listOf(upgraded().broker).map((device) => [device.id, device.state, device.attribute('floor')])).toEqual([
    ['empty', 'active', '2'],
    ['library', 'active', '2'],
    ['site.central', 'active', '2'],
  ])
})

test.each([
  ['empty', ''],
  ['library', 'mqttjs_89abcdef'],
  ['site', 'site.central'],
])('the device of the user %s gets its open command of 0.6.0 with the id "%s"', (user, id) => {
  const plant = upgraded()
  const client = plant.logIn(id, user)
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `set/${user}`, qos: 1 }] })
  plant.advance(100)
  expect(acknowledge(client)).toEqual(['off'])
  const command = plant.broker.commands.get('00000012w00000000')
  expect(plant.broker.commands.countsOf(command!).results).toMatchObject({ succeeded: 1, open: 2 })
})
