import { expect, test } from 'vitest'
import { finish } from '../../../src/base/util/steps.ts'
import { deviceKey, gatewayKey, nameOf, userKey } from '../../../src/fleet/devices/keys.ts'
import { type DeviceRow, emptyRow } from '../../../src/fleet/devices/row.ts'
import { DeviceTable } from '../../../src/fleet/devices/table.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'

const names = [undefined, 'north'].flatMap((tenant) =>
  [undefined, 'ann', 'bob'].flatMap((user) => ['ann', 'lamp'].map((id) => ({ id, user, tenant }))),
)
const keys = names.map(deviceKey)
const source = { size: keys.length, entries: () => keys.map((key) => ({ id: nameOf(key).id, key })) }

function indexesOf(table: DeviceTable) {
  return {
    bytes: table.bytes,
    hasUserRows: table.hasUserRows,
    byName: ['ann', 'bob', 'lamp'].map((name) => [...table.index.keysOf([name])].sort()),
    ofGateways: names.map((name) => [table.gateways.devicesOf(gatewayKey(name, 'hub')), table.shareFillOf(name)]),
    firstPages: [{}, { natural: true }].map((order) => finish(table.byId.batch(source, order, undefined))),
  }
}

test.each<[string, DeviceRow]>([
  ['connect directly', { ...emptyRow, lastMessageMs: 1 }],
  [
    'are behind a gateway',
    { ...emptyRow, report: { gateway: 'hub', atMs: 1, kind: 'mqtt', client: 'hub', topic: 'z' } },
  ],
])('a start rebuilds the indexes of devices that %s', (_, row) => {
  const store = new MemoryStore()
  const open = () => new DeviceTable(store, { wall: () => 0 }, { limitBytes: 2 ** 30 })
  const table = open()
  for (const key of [...keys, userKey('ann')]) table.set(key, row)
  expect(indexesOf(open())).toEqual(indexesOf(table))
})

test.each([
  [2, 512],
  [4, 512],
  [16, 2048],
])('with ample memory and a heap of %d GiB, the registry may take %d MiB', (heapGiB, mebibytes) => {
  const memory = { limitBytes: 2 ** 36, heapLimitBytes: heapGiB * 2 ** 30 }
  expect(new DeviceTable(new MemoryStore(), { wall: () => 0 }, memory).limitBytes).toBe(mebibytes * 2 ** 20)
})
