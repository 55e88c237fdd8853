import { expect, test } from 'vitest'
import { CommandAdmin } from '../../../src/admin/commands/command-admin.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { Plant } from '../../fleet/commands/delivery/kit.ts'
import { listOf } from '../../fleet/devices/kit.ts'

test('a waiting command says when the user of its device has begun to connect with other ids', async () => {
  const plant = new Plant()
  const { commands, devices } = plant.broker
  const { store } = plant.broker.parts
  const admin = new CommandAdmin({ commands, devices, store, clock }, new DeviceScans(devices, clock))
  plant.logIn('esp-58ad', 'pump').close()
  const command = plant.command('off')
  expect((await admin.showWithOtherIds(command)).incomplete).toEqual([])
  plant.advance(1000)
  plant.logIn('esp-7a91', 'pump').close()
  plant.advance(1000)
  plant.logIn('esp-ddd2', 'pump')
  expect((await admin.showWithOtherIds(command)).incomplete).toEqual([expect.stringMatching(/"esp-58ad".*identifyBy/)])
})

test('a waiting command says when a nameless device has connected after a test with an id', async () => {
  const plant = new Plant()
  const { commands, devices } = plant.broker
  const { store } = plant.broker.parts
  const admin = new CommandAdmin({ commands, devices, store, clock }, new DeviceScans(devices, clock))
  plant.visit('pump', 'pump')
  const command = plant.command('off')
  plant.logIn('', 'pump').subscribe('set/pump', 1)
  expect((await admin.showWithOtherIds(command)).incomplete).toEqual([expect.stringMatching(/"pump".*identifyBy/)])
})

test('a device lists the command that was sent to its user before its client id was known', async () => {
  const plant = new Plant({ pump: {}, valve: {} })
  const { commands, devices } = plant.broker
  const { store } = plant.broker.parts
  const admin = new CommandAdmin({ commands, devices, store, clock }, new DeviceScans(devices, clock))
  const { id } = plant.command('off')
  for (const user of ['pump', 'valve']) plant.logIn(`esp-${user}`, user)
  const commandsOf = (name: string) =>
    admin.ofDevice(
      listOf(plant.broker).find((device) => device.id === name)!,
      { limit: 10, cursor: undefined },
    )
  expect((await commandsOf('esp-pump')).items).toMatchObject([{ command: { id } }])
  expect((await commandsOf('esp-valve')).items).toEqual([])
})
