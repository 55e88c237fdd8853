import { describe, expect, test } from 'vitest'
import { selectDevices } from '../../../src/admin/commands/selection.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { acknowledge, Plant } from '../../fleet/commands/delivery/kit.ts'

function doubtsOf({ broker: { commands, devices } }: Plant) {
  return selectDevices({ clock, commands, scans: new DeviceScans(devices, clock) }, { all: true }, () => {})
}

function wake(plant: Plant, number: number) {
  const client = plant.logIn(`mqttjs_0000000${number}`, 'pump', { keepalive: 0 }).subscribe('set/pump', 1).publish('t')
  plant.advance(2000)
  return client
}

test('nameless clients that connect in turn get the remedies for one device and for several', async () => {
  const plant = new Plant()
  for (const number of [1, 2, 3]) wake(plant, number).close()
  expect(await doubtsOf(plant)).toEqual({
    incomplete: [expect.stringMatching(/only the first client.*cannot tell.*identifyBy.*several.*fixed client id/)],
    isMissingDevices: false,
  })
})

describe('nameless connections that may be half-open', () => {
  test('are said to share their user only after they have run side by side', async () => {
    const plant = new Plant()
    const clients = [1, 2, 3].map((number) => wake(plant, number))
    const { incomplete, isMissingDevices } = await doubtsOf(plant)
    expect(incomplete[0]).toMatch(/"pump" has 3 nameless connections.*cannot tell.*half-open.*identifyBy/)
    expect(isMissingDevices).toBe(true)
    for (const client of clients) client.publish('t')
    expect((await doubtsOf(plant)).incomplete[0]).toContain('nameless clients share the user "pump"')
  })

  test('are one recipient with identifyBy: user', async () => {
    const plant = new Plant(undefined, { identifyBy: 'user' })
    for (const number of [1, 2, 3]) wake(plant, number)
    expect(await doubtsOf(plant)).toEqual({ incomplete: [], isMissingDevices: false })
    const command = plant.command('off')
    expect(acknowledge(wake(plant, 4))).toEqual(['off'])
    expect(plant.outcomes(command)).toEqual(['acknowledged'])
  })

  test('do not delay the command for a device that is awake, with identifyBy: user', () => {
    const plant = new Plant(undefined, { identifyBy: 'user' })
    const clients = [1, 2, 3, 4].map((number) => wake(plant, number))
    plant.command('off')
    expect(acknowledge(clients.at(-1)!)).toEqual(['off'])
  })
})
