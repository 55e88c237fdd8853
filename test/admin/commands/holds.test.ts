import { expect, test } from 'vitest'
import { CommandAdmin } from '../../../src/admin/commands/command-admin.ts'
import { holdWarnings } from '../../../src/admin/commands/warnings.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import { clock } from '../../../src/base/platform/host.ts'
import { finish } from '../../../src/base/util/steps.ts'
import type { CommandDraft } from '../../../src/fleet/commands/command.ts'
import { acknowledge, Plant } from '../../fleet/commands/delivery/kit.ts'
import { fleet, send, setOf } from '../../fleet/commands/stored/kit.ts'

const stages = { maxInProgress: 1, answerTopic: 'answers/%c', anyAnswer: true }
const rate = { devicesPerMinute: 1 }

test.each<[Partial<CommandDraft>, 'pause' | 'cancel' | undefined, topic: string, held: number, why: string]>([
  [stages, undefined, 'set/%c', 2, 'runs in stages'],
  [stages, 'pause', 'set/%c', 2, 'is paused'],
  [rate, undefined, 'set/%c', 2, 'has a rate limit'],
  [stages, undefined, 'set/%d', 2, 'runs in stages'],
  [stages, 'pause', 'urgent/%c', 0, ''],
  [stages, 'cancel', 'set/%c', 0, ''],
  [{}, undefined, 'set/%c', 0, ''],
])(
  'after %j and %s, a command on %s warns of the %i devices that do not get it',
  async (more, action, topic, held, why) => {
    const plant = new Plant()
    const { commands, devices } = plant.broker
    const { store } = plant.broker.parts
    const admin = new CommandAdmin({ commands, devices, store, clock }, new DeviceScans(devices, clock))
    const clients = ['a', 'b', 'c'].map((id) => plant.logIn(id, 'pump').subscribe(`+/${id}`, 1))
    const deliver = (): string[] => (plant.advance(1000), clients.flatMap(acknowledge))
    const rollout = plant.command('update', { name: 'firmware', topic: 'set/%c', ...more })
    deliver()
    if (action) commands[action](rollout.id)
    const command = plant.command('off', { topic })
    expect(deliver()).toHaveLength(3 - held)
    plant.advance(1000)

    const earlier = `the earlier command "firmware", which ${why}`
    expect(await admin.orderWarnings(command)).toEqual(
      held ? [expect.stringContaining(`${held} devices must wait for ${earlier}`)] : [],
    )
    const { items } = await admin.devices(command, { status: 'waiting', limit: 10, cursor: undefined })
    expect(items.map(({ detail }) => detail)).toEqual(Array(held).fill(`the device waits for ${earlier}`))
    expect(await admin.orderWarnings(rollout)).toEqual(
      action === 'pause' ? [expect.stringContaining('for the 2 devices')] : [],
    )
  },
)

test('counts only the devices that both commands have, each for its earliest command and up to a limit', () => {
  const { broker } = new Plant()
  const pumps = fleet(10_010)
  const paced = { devicesPerMinute: 100_000 }
  send(broker, pumps.slice(0, 2), { name: 'first', ...paced })
  send(broker, pumps.slice(0, -1), { name: 'second', ...paced })
  const warnings = (start: number, end?: number, topic = 'devices/%c/set'): string[] =>
    holdWarnings(finish(broker.commands.holds.ofDraft(topic, setOf(broker, pumps.slice(start, end))))).map((text) =>
      text.replace(/ must .*"(\w+)".*/, ': $1'),
    )
  expect(warnings(1, 5)).toEqual(['1 device: first', '3 devices: second'])
  expect(warnings(1, 5, 'devices/pump-3/set')).toEqual(['1 device: second'])
  expect(warnings(-1)).toEqual([])
  expect(warnings(2)).toEqual(['At least 10,000 devices: second'])
})
