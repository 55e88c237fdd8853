import { describe, expect, test } from 'vitest'
import type { CommandRequest } from '../../../src/admin/api/commands.ts'
import { selectDevices } from '../../../src/admin/commands/selection.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { acknowledge, Plant } from '../../fleet/commands/delivery/kit.ts'

function doubtsOf({ broker: { devices } }: Plant, to: CommandRequest['to'] = { all: true }) {
  return selectDevices({ clock, scans: new DeviceScans(devices, clock) }, to, () => {})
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
    incomplete: [
      expect.stringMatching(/only the user's first client.*unconfirmed.*identifyBy.*several.*fixed client ID/),
    ],
    isMissingDevices: false,
  })
  expect((await doubtsOf(plant, { devices: ['pump'] })).incomplete).toEqual([])
})

describe('a test with the name of the user as the id', () => {
  test.each(['connected', 'asleep'])('causes a warning while the nameless device is %s', async (state) => {
    const plant = new Plant()
    plant.visit('pump', 'pump')
    plant.advance(20_000)
    const named = () => doubtsOf(plant, { devices: ['pump'] })
    expect((await named()).incomplete).toEqual([])
    const client = wake(plant, 1)
    if (state === 'asleep') {
      client.close()
      plant.advance(300_000)
    }
    expect(await named()).toEqual({
      incomplete: [expect.stringMatching(/is waiting for the client ID "pump".*or none.*identifyBy: user/)],
      isMissingDevices: false,
    })
  })

  test('is not assumed while that id is connected', async () => {
    const plant = new Plant()
    plant.logIn('pump', 'pump')
    wake(plant, 1)
    expect((await doubtsOf(plant, { devices: ['pump'] })).incomplete).toEqual([])
  })
})

describe('nameless connections that may be half-open', () => {
  test('are said to share their user only after they have run side by side', async () => {
    const plant = new Plant()
    const clients = [1, 2, 3].map((number) => wake(plant, number))
    const { incomplete, isMissingDevices } = await doubtsOf(plant)
    expect(incomplete[0]).toMatch(
      /"pump" has 3 connections without a fixed client ID.*cannot tell.*half-open.*identifyBy/,
    )
    expect(isMissingDevices).toBe(true)
    for (const client of clients) client.publish('t')
    expect((await doubtsOf(plant)).incomplete[0]).toContain('clients without a fixed client ID share the user "pump"')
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
