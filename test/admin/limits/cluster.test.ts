import { join } from 'node:path'
import { expect, test } from 'vitest'
import { api } from '../../../src/admin/api/index.ts'
import { initCluster } from '../../../src/base/platform/identity/cluster-directory.ts'
import { customerFiles, customerSite, idsOf } from './kit.ts'

const off = { to: { all: true }, topic: 'set/%d', payload: 'off', name: 'off' } as const
const admin = { groups: { acme: { scope: 'command', where: 'customer=acme' } } }

test('limits hold on another node, and after it has missed changes', { tags: ['slow'] }, async () => {
  const files = customerFiles({ ann: { groups: ['acme'] } })
  await initCluster(join(files.folder, 'cluster'))
  const start = (node: string, more: object = {}) =>
    customerSite(files, admin, { cluster: { directory: 'cluster', node, listen: '127.0.0.1:0', ...more } }, node)
  const a = await start('a')
  const seeds = { join: [a.node.cluster!.address] }
  const [b] = [await start('b', seeds), await start('c', seeds)]
  await expect.poll(() => a.node.broker.parts.releases.upgradedNodes()).toHaveLength(2)
  await a.assignCustomers()
  const acme = await a.withToken({ name: 'acme', scope: 'operate', where: 'customer=acme' })
  const globex = await a.withToken({ name: 'globex', scope: 'operate', where: 'customer=globex' })
  const browser = await a.cookie({ user: 'ann', password: 'pw' })

  const [own, other] = [await b.connect('acme-1'), await b.connect('globex-1')]
  const { id } = await acme.call(api.commands.send, off)
  await expect.poll(() => own.received).toEqual(['set/acme-1 off'])
  await acme.call(api.desired.set, { to: { all: true }, values: { interval: 5 } })
  await expect.poll(() => own.received.at(-1), { timeout: 10_000 }).toBe('config/acme-1 {"interval":5}')
  await globex.call(api.commands.send, { ...off, payload: 'last' })
  await expect.poll(() => other.received).toEqual(['set/globex-1 last'])

  const expectLimited = async (site: typeof b, ids: readonly string[]): Promise<void> => {
    for (const { call, send } of [site.as(acme.headers), site.as(browser(site.url))]) {
      await expect.poll(async () => idsOf(await call(api.devices.list, {}))).toEqual(ids)
      expect(await call(api.commands.list, {})).toMatchObject({ items: [{ id, total: 2 }], total: 1 })
      expect(await call(api.desired.list, {})).toMatchObject({ items: [{ counts: { total: ids.length } }] })
      expect(await send(api.devices.list, { node: 'a' })).toMatchObject({ status: 403, error: 'limited' })
      expect(await send(api.sessions.list, {})).toMatchObject({ status: 403, error: 'limited' })
    }
  }
  await expectLimited(b, ['acme-1', 'acme-2'])

  await b.node.close()
  await a.operator.call(api.devices.set, { id: 'acme-2', attributes: { customer: 'globex' } })
  expect(await a.operator.send(api.tokens.delete, { name: 'globex' })).toMatchObject({ error: 'not-confirmed' })
  const restarted = await start('b', seeds)
  expect(await restarted.status(globex.headers)).toBe(401)
  await expectLimited(restarted, ['acme-1'])
  const moved = await restarted.connect('acme-2')
  await expect.poll(() => acme.call(api.commands.show, { id })).toMatchObject({ reasons: { 'beyond-limit': 1 } })
  expect(moved.received).not.toContain('set/acme-2 off')
})
