import { expect, test } from 'vitest'
import { api, type ApiRoute } from '../../../src/admin/api/index.ts'
import { customerNode, idsOf } from './kit.ts'

const off = { to: { all: true }, topic: 'set/%d', payload: 'off' } as const
const limited = { status: 403, error: 'limited' }

test('each kind of limit selects its devices, and a filter cannot widen it', async () => {
  const { withToken } = await customerNode({}, { 'initech-1': { tenant: 'initech', groups: ['north'] } })
  for (const [at, [limit, ids]] of (
    [
      [{ where: 'customer=glo*' }, ['globex-1', 'globex-2']],
      [{ group: 'north' }, ['acme-1', 'globex-1', 'initech-1']],
      [{ tenant: 'initech' }, ['initech-1']],
      [{ group: 'north', where: 'customer=acme' }, ['acme-1']],
    ] as const
  ).entries()) {
    const { call } = await withToken({ name: `t${at}`, scope: 'read', ...limit })
    expect(idsOf(await call(api.devices.list, {}))).toEqual(ids)
    expect(await call(api.devices.list, { id: 'acme-2', group: 'meters', tenant: '' })).toMatchObject({ total: 0 })
  }
})

test('what belongs to another customer looks like something that does not exist', async () => {
  const { acme, globex } = await customerNode()
  const command = await globex.call(api.commands.send, { ...off, name: 'reboot' })
  const change = await globex.call(api.desired.set, { to: { id: 'globex-1' }, values: { interval: 2 } })
  await globex.call(api.devices.set, { id: 'globex-1', attributes: { plant: 'Basel' } })
  type Request = (name: string) => [ApiRoute, object]
  const byId = (...routes: ApiRoute[]): Request[] => routes.map((route) => (id) => [route, { id }])
  const previewOf =
    (route: ApiRoute): Request =>
    (id) => [{ ...route, path: `${route.path}?preview=true` }, { id }]
  const { show, devices, cancel, pause, resume, send, preview } = api.commands
  const ofCommand: Request[] = [
    ...byId(show, devices, cancel, pause, resume),
    previewOf(cancel),
    (failedIn) => [send, { ...off, to: { failedIn } }],
    (remainingIn) => [preview, { ...off, to: { remainingIn } }],
    (search) => [api.commands.list, { search }],
  ]
  const ofDevice: Request[] = [
    ...byId(api.devices.show, api.commands.ofDevice),
    (id) => [api.devices.set, { id, attributes: { room: '1' } }],
    (id) => [send, { ...off, to: { devices: [id] } }],
    (user) => [send, { ...off, to: { user } }],
    (id) => [api.desired.set, { to: { id }, values: { interval: 1 } }],
    (id) => [api.desired.unset, { to: { id } }],
  ]
  const cases: [existing: string, absent: string, requests: Request[]][] = [
    ['globex-1', 'nobody-1', ofDevice],
    [command.id, '0'.repeat(17), ofCommand],
    ['reboot', 'absent', ofCommand],
    [
      change.id!,
      '0'.repeat(14),
      [...byId(api.desired.show, api.desired.delete, api.desired.resumeChange), previewOf(api.desired.delete)],
    ],
    ['plant', 'absent', [(name) => [preview, { ...off, to: { where: `${name}!=x` } }]]],
    ['basel', 'absent', [(value) => [preview, { ...off, to: { where: `plant=${value}` } }]]],
  ]
  for (const [existing, absent, requests] of cases)
    for (const request of requests) {
      const answerFor = async (name: string) => JSON.stringify(await acme.send(...request(name))).replaceAll(name, 'X')
      expect(await answerFor(existing), JSON.stringify(request(existing))).toBe(await answerFor(absent))
    }
})

test('each limit has its own command names and idempotency keys', async () => {
  const { acme, globex, operator } = await customerNode()
  const request = { ...off, name: 'reboot', idempotencyKey: 'k' }
  const ids: string[] = []
  for (const { call } of [globex, acme, operator]) ids.push((await call(api.commands.send, request)).id)
  expect(new Set(ids).size).toBe(3)
  for (const [at, { call, send }] of [globex, acme, operator].entries()) {
    expect(await call(api.commands.send, request)).toMatchObject({ id: ids[at], repeated: true })
    expect(await call(api.commands.show, { id: 'reboot' })).toMatchObject({ id: ids[at] })
    expect(await send(api.commands.send, { ...off, name: 'reboot' })).toMatchObject({ error: 'name-taken' })
  }
})

test('a limited token cannot change its attribute, or what the operator has sent and set', async () => {
  const { acme, operator } = await customerNode()
  for (const customer of ['globex', 'acme', null])
    expect(await acme.send(api.devices.set, { id: 'acme-1', attributes: { customer } })).toMatchObject(limited)
  const rollout = { ...off, answer: true, stopAfterFailures: 1 }
  const { id } = await operator.call(api.commands.send, rollout)
  for (const route of [api.commands.cancel, api.commands.pause, api.commands.resume])
    expect(await acme.send(route, { id })).toMatchObject(limited)
  expect(await acme.send(api.commands.send, { ...off, to: { remainingIn: id } })).toMatchObject({ status: 404 })
  const shown = await acme.call(api.commands.show, { id })
  expect(Object.keys(shown).filter((field) => /stages|stop|sender/.test(field))).toEqual([])
  for (const to of [{ group: 'meters' }, { id: 'acme-1' }]) {
    const change = await operator.call(api.desired.set, { to, values: { interval: 1 } })
    expect(await acme.send(api.desired.delete, { id: change.id })).toMatchObject(limited)
    expect(await acme.send(api.desired.unset, { to })).toMatchObject({ status: 404 })
  }
})

test('a limited token cannot add its device to the limit of another customer', async () => {
  const { acme, operator, withToken } = await customerNode({
    groups: { hotel: { scope: 'read', where: 'hotel=ritz' } },
  })
  for (const [name, limit] of Object.entries({
    umbrella: { where: 'plant=Basel*,floor=1' },
    'acme-east': { where: 'customer=acme,region=east' },
    'globex-west': { where: 'customer=globex,region=west' },
  }))
    await withToken({ name, scope: 'read', ...limit })
  const set = (attributes: object, caller = acme) => caller.send(api.devices.set, { id: 'acme-1', attributes })
  for (const attributes of [{ plant: 'Basel 2' }, { floor: '1' }, { hotel: 'ritz' }]) {
    expect(await set(attributes)).toMatchObject(limited)
    expect(await set(attributes, operator)).toMatchObject({ status: 200 })
  }
  for (const attributes of [{ plant: 'Bern' }, { hotel: null }, { region: 'east' }, { region: 'west' }])
    expect(await set(attributes)).toMatchObject({ status: 200 })
})

test('commands and desired values reach no other device, and take none of its messages as an answer', async () => {
  const { acme, operator, connect } = await customerNode()
  const [own, other] = [await connect('acme-1'), await connect('globex-1')]
  const question = { to: { group: 'north' }, topic: 'set/globex-1', payload: 'off', answerTopic: '#', anyAnswer: true }
  const { id } = await acme.call(api.commands.send, question)
  await expect.poll(() => own.received).toEqual(['set/globex-1 off'])
  await other.publish('result/globex-1', 'secret')
  await own.publish('result/acme-1', 'done')
  expect(await acme.call(api.commands.devices, { id })).toMatchObject({ items: [{ answer: { payload: 'done' } }] })

  await acme.call(api.desired.set, { to: { all: true }, values: { interval: 5 } })
  await expect.poll(() => own.received.at(-1)).toBe('config/acme-1 {"interval":5}')
  await operator.call(api.commands.send, { ...off, to: { devices: ['globex-1'] }, payload: 'last' })
  await expect.poll(() => other.received).toEqual(['set/globex-1 last'])
  expect(idsOf(await operator.call(api.devices.list, { drifted: true }))).toEqual(['acme-1', 'acme-2'])
})

test('the desired values of a customer end for a device that leaves its limit', async () => {
  const { acme, globex, operator } = await customerNode()
  for (const to of [{ group: 'meters' }, { id: 'acme-1' }])
    await acme.call(api.desired.set, { to, values: { interval: 5 } })
  expect(await operator.call(api.desired.list, {})).toMatchObject({
    items: [
      { selection: 'id=acme-1 (limited to customer=acme)' },
      { selection: 'group=meters (limited to customer=acme)' },
    ],
  })
  await operator.call(api.devices.set, { id: 'acme-1', attributes: { customer: 'globex' } })
  expect(await globex.call(api.devices.show, { id: 'acme-1' })).not.toHaveProperty('desired')
  expect(await globex.call(api.desired.list, {})).toMatchObject({ total: 0 })
  expect(await acme.send(api.devices.show, { id: 'acme-1' })).toMatchObject({ status: 404 })
})

test('one limit cannot use up the selections of all', async () => {
  const { acme, globex } = await customerNode()
  const request = (at: number) => ({ to: { where: `room=${at}` }, values: { interval: 5 } })
  for (let at = 0; at < 100; at++) await acme.call(api.desired.set, request(at))
  expect(await acme.send(api.desired.set, request(100))).toMatchObject({ status: 409, error: 'full' })
  await globex.call(api.desired.set, request(100))
})

test('through a shared gateway, the topics must name the recipient', async () => {
  const { acme, operator, connect } = await customerNode({}, { hub: {}, 'own-hub': {} })
  const [hub, ownHub] = [await connect('hub'), await connect('own-hub')]
  const owners = { lamp: 'acme', hall: 'acme', 'hall/door': 'globex', valve: 'globex' }
  for (const id of Object.keys(owners)) await hub.publish(`up/${id}`, '1')
  await ownHub.publish('up/fan', '1')
  for (const [id, customer] of Object.entries({ ...owners, hub: 'acme', 'own-hub': 'acme', fan: 'acme' }))
    await expect
      .poll(() => operator.send(api.devices.set, { id, attributes: { customer } }))
      .toMatchObject({ status: 200 })
  const answer = (answerTopic: string) => ({ answerTopic, anyAnswer: true })
  for (const [id, request, status] of [
    ['lamp', { topic: 'set/valve' }, 403],
    ['lamp', { topic: 'set/valve/%d' }, 403],
    ['lamp', { topic: 'set/%d2' }, 403],
    ['lamp', answer('up/valve'), 403],
    ['lamp', answer('#'), 403],
    ['lamp', answer('up/+/%d'), 403],
    ['hall', { topic: 'set/%d/door' }, 403],
    ['hub', { topic: 'set/valve' }, 403],
    ['lamp', answer('+/%d/#'), 200],
    ['fan', { topic: 'set/any' }, 200],
    ['own-hub', { topic: 'set/any' }, 200],
  ] as const)
    for (const route of [api.commands.preview, api.commands.send])
      expect(
        await acme.send(route, { ...off, to: { devices: [id] }, ...request }),
        `${id} ${JSON.stringify(request)}`,
      ).toMatchObject({ status })
  await expect.poll(() => hub.received).toEqual(['set/lamp off'])
})
