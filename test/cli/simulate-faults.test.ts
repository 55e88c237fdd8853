import { expect, test } from 'vitest'
import type { DeviceItem } from '../../src/admin/api/devices.ts'
import { type AdminNode, adminNode } from '../admin/node.ts'
import { AuthFiles } from '../support/auth.ts'
import { startGodwit } from '../support/program.ts'
import { Godwit, godwit } from './godwit.ts'

/** With the log-ins and the rule of `godwit init`. */
async function nodeWithLogIns(more = ''): Promise<AdminNode> {
  const files = new AuthFiles()
  await files.users({ 'filed-2': { password: 'secret' } })
  const rule = "{ effect: allow, who: everybody, actions: [publish, retain, will], topics: ['devices/%u/#'] }"
  const { auth, permissions, devices } = files.config(`auth: { users: users.yaml }\npermissions: [${rule}]\n${more}`)
  return adminNode({ config: { auth, permissions, devices } })
}

function simulate({ broker, data }: AdminNode, ...flags: string[]): string[] {
  const url = `mqtt://127.0.0.1:${broker.port}`
  return ['simulate', url, '--faults', '-n', '4', '--interval', '0.05', '--drop', '0', '--data', data, ...flags]
}

async function statesAt({ ask }: AdminNode): Promise<string[]> {
  return ((await ask('GET', '/v1/devices'))['items'] as DeviceItem[]).map(({ id, state }) => `${id} ${state}`)
}

test('--faults shows all four states, and Ctrl-C leaves nothing', { tags: ['slow'] }, async () => {
  const node = await nodeWithLogIns('devices: { groups: { simulate: { silentAfter: 1s } } }')
  const command = new Godwit(simulate(node, '--json'))
  const simulated = ['simulate-1 active', 'simulate-2 silent', 'simulate-3 refused', 'simulate-4 never-seen']
  await expect.poll(() => statesAt(node)).toEqual(['filed-2 never-seen', ...simulated])
  command.signal('SIGINT')
  expect([await command.code, JSON.parse(command.out.text)]).toMatchObject([130, { failures: 0 }])
  expect([await statesAt(node), node.broker.node.broker.retained.size]).toEqual([['filed-2 never-seen'], 0])
})

test('--faults keeps existing users, and removes those that it has added', { tags: ['slow'] }, async () => {
  const node = await nodeWithLogIns()
  await node.ask('POST', '/v1/users', { name: 'stored-2' })
  const { users } = node.broker.node.stored
  const before = [...users.entries()]
  expect(before).toHaveLength(1)
  for (const prefix of ['stored', 'filed']) {
    const { code, err } = await godwit(simulate(node, '--prefix', prefix))
    expect(code).not.toBe(0)
    expect(err).toContain(`the user "${prefix}-2" already exists: use another --prefix`)
    expect([...users.entries()]).toEqual(before)
  }
})

test('--faults says what a broker without log-ins lacks', async () => {
  const node = await adminNode()
  expect((await godwit(simulate(node))).err).toContain('run godwit init')
  expect((await godwit(simulate(node, '-n', '3'))).err).toContain('--faults needs -n from 4 to 100')
})

test('--faults warns if no device can fall silent in its time', { tags: ['slow'] }, async () => {
  const files = new AuthFiles()
  const config = files.write('godwit.yaml', 'auth: { stored: true }\ndata: data\nadmin: { listen: "127.0.0.1:0" }')
  const { port } = await startGodwit(['-c', config, '--listen', 'tcp://127.0.0.1:0'], { env: { GODWIT_DATA: '' } })
  const flags = ['--faults', '-n', '4', '--seconds', '0.01', '-c', config]
  const { code, err } = await godwit(['simulate', `mqtt://127.0.0.1:${port}`, ...flags])
  expect([code, err]).toEqual([0, expect.stringContaining('no device will be listed as silent, because that takes 1d')])
})
