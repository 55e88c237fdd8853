import { expect, test } from 'vitest'
import { Continuation } from '../../../src/admin/commands/continuation.ts'
import { selectDevices, type SelectionParts, selectionText } from '../../../src/admin/commands/selection.ts'
import { DeviceScans } from '../../../src/admin/devices/scans.ts'
import type { CommandRequest } from '../../../src/admin/api/commands.ts'
import type { Command, Progress, RecipientName } from '../../../src/fleet/commands/command.ts'
import type { Commands } from '../../../src/fleet/commands/commands.ts'
import type { Device } from '../../../src/fleet/devices/device.ts'
import type { Clock } from '../../../src/base/host.ts'
import { finish, visitInSteps } from '../../../src/base/util/steps.ts'

type To = CommandRequest['to']

const device = (id: string, user: string | undefined, more: Partial<Device> = {}): Device =>
  ({ id, user, tenant: undefined, groups: [], attribute: () => undefined, isConnected: false, ...more }) as Device

const having = (values: Record<string, string>) => (name: string) => values[name]

const fleet = [
  device('p1', 'ann', { groups: ['pumps'], attribute: having({ firmware: '1.2', site: 'North' }) }),
  device('p2', 'bob', { groups: ['pumps'], isConnected: true, attribute: having({ site: 'Süd' }) }),
  device('lamp', 'cat', { tenant: 'north', attribute: having({ site: 'north' }) }),
  device('lamp', 'dan', { tenant: 'south' }),
  device('open', undefined),
]

/** The recipients of the command `old`. `bob` had never connected then. */
const recipients: readonly (readonly [RecipientName, Progress['result']])[] = [
  [{ id: 'p1', user: 'ann', tenant: undefined, isAnyClient: false, isByTopic: false }, 'succeeded'],
  [{ id: 'bob', user: 'bob', tenant: undefined, isAnyClient: true, isByTopic: false }, 'failed'],
  [{ id: 'lamp', user: 'cat', tenant: 'north', isAnyClient: false, isByTopic: false }, 'failed'],
  [{ id: 'lamp', user: 'dan', tenant: 'south', isAnyClient: false, isByTopic: false }, 'open'],
  [{ id: 'open', user: undefined, tenant: undefined, isAnyClient: false, isByTopic: false }, 'unconfirmed'],
  [{ id: 'forgotten', user: 'ann', tenant: undefined, isAnyClient: false, isByTopic: false }, 'failed'],
]

/** @returns the users of the selected devices */
async function select(to: To, devices = fleet): Promise<string> {
  const clock: Clock = { now: () => 0, wall: () => 0, every: () => () => {}, endOfTurn: queueMicrotask }
  const list = {
    refresh: () => visitInSteps([], 0, () => {}),
    isFull: false,
    heldWithinMs: 0,
    fetchTimes: () => expect.unreachable(),
    count: () => expect.unreachable(),
    fetchConnections: (then: (nodes: string[]) => void) => then([]),
    visit: (visitor: (one: Device) => void) => visitInSteps(devices, devices.length, visitor),
  }
  const old = { id: '0mxxxxxxx00000000', name: 'old', topic: 't', selection: 'all devices' } as Command
  const commands: Pick<Commands, 'get' | 'latest' | 'visit'> = {
    get: (id) => (id === old.id ? old : undefined),
    latest: () => [old],
    visit: (_, visitor) =>
      visitInSteps(recipients, recipients.length, ([name, result]) => visitor(name, { result } as Progress, 0)),
  }
  const users: string[] = []
  const parts = { clock, scans: new DeviceScans(list, clock) } as SelectionParts
  const continuation = finish(Continuation.of(commands as Commands, { to, topic: 't' }))
  await selectDevices(parts, to, ({ user = '-' }) => users.push(user), continuation)
  return users.join(' ')
}

test.each<[To, string]>([
  [{ all: true }, 'ann bob cat dan -'],
  [{ group: 'pumps' }, 'ann bob'],
  [{ group: 'pumps', where: 'firmware=1.2' }, 'ann'],
  [{ connected: false, tenant: '' }, 'ann -'],
  [{ group: 'none' }, ''],
  [{ group: 'pumps', where: 'site!=North' }, 'bob'],
  [{ group: 'pumps', where: 'site!=west' }, 'ann bob'],
  [{ where: 'site=north' }, 'cat'],
  [{ where: 'site!=' }, 'ann bob cat'],
  [{ where: 'site=' }, 'dan -'],
  [{ devices: ['p2', 'p1', 'p2', { id: 'p2', user: 'bob' }] }, 'ann bob'],
  [{ devices: [{ id: 'open', user: '' }] }, '-'],
  [{ devices: [{ id: 'lamp', tenant: 'south' }] }, 'dan'],
  [{ devices: ['lamp'], tenant: 'north' }, 'cat'],
  [{ devices: ['p1', 'p2'], connected: true }, 'bob'],
  [{ failedIn: 'old' }, 'bob cat'],
  [{ failedIn: '0mxxxxxxx00000000' }, 'bob cat'],
  [{ failedIn: 'old', group: 'pumps' }, 'bob'],
])('%j selects the devices of %j', async (to, users) => {
  expect(await select(to)).toBe(users)
})

test('a client ID that was only rejected counts if no other device has it, or if its user is named', async () => {
  const lastRefusal = { atMs: 2, remote: '', reason: '', remedy: undefined }
  const clone = device('p1', 'eve', { lastRefusal })
  expect(await select({ devices: ['p1'] }, [clone, ...fleet])).toBe('ann')
  expect(await select({ devices: ['p1', { id: 'p1', user: 'eve' }] }, [clone, ...fleet])).toBe('ann eve')
  expect(await select({ devices: ['p1', 'p1'] }, [clone])).toBe('eve')
  const accepted = device('p1', 'eve', { lastRefusal, lastConnectMs: 1 })
  await expect(select({ devices: ['p1'] }, [accepted, ...fleet])).rejects.toMatchObject({ code: 'ambiguous' })
})

test.each<[To, number, string]>([
  [{}, 400, 'to: a condition is required'],
  [{ where: '' }, 400, 'to: a condition is required'],
  [{ where: ',' }, 400, 'to: a condition is required'],
  [{ devices: [], all: true }, 400, 'to.devices: the list is empty'],
  [{ where: 'firmware>new' }, 400, 'to.where: > requires a number or a version'],
  [{ where: 'firmwre!=1' }, 400, 'to.where: no device has the attribute "firmwre"'],
  [{ where: 'site!=NORTH' }, 400, 'to.where: these devices have "North" as "site", but not "NORTH"'],
  [{ where: 'site=SÜD' }, 400, 'have "Süd"'],
  [{ where: 'firmware=2,site!=s*' }, 400, 'have "Süd"'],
  [{ group: 'pumps', where: 'site!=north' }, 400, 'have "North"'],
  [{ devices: ['p1', 'p2'], where: 'site!=north' }, 400, 'have "North"'],
  [{ devices: ['p1', 'p*', 'p3'] }, 404, 'to.devices: there is no device "p*", "p3"'],
  [{ devices: [{ id: 'p1', user: 'bob' }] }, 404, 'there is no device "p1" of user "bob"'],
  [{ devices: 'abcdefg'.split('') }, 404, '"d", "e" and 2 more'],
  [{ devices: ['p1', 'lamp'] }, 409, 'to.devices.1: 2 devices have the ID "lamp": choose one by user and tenant'],
  [{ failedIn: 'other' }, 404, 'to.failedIn: there is no command "other"'],
])('%j is refused with %i', async (to, status, text) => {
  await expect(select(to)).rejects.toMatchObject({ status, message: expect.stringContaining(text) as string })
})

test.each<[To, string]>([
  [{ all: true }, 'all devices'],
  [{ group: 'pumps', connected: false, where: 'firmware=1.2' }, 'group=pumps, connected=false, firmware=1.2'],
  [{ devices: ['a', { id: 'b', user: 'u' }, 'c', 'd', 'e', 'f'] }, 'a, b, c, d, e and 1 more'],
  [{ id: 'x'.repeat(300) }, `id=${'x'.repeat(196)}…`],
])('describes selection %#', (to, text) => {
  expect(selectionText(to)).toBe(text)
})
