import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

const rewrite = [
  { from: 'v1/+/data', to: 'devices/$1/telemetry' },
  { from: 'v1/+/cmd', to: 'devices/$1/commands' },
  { from: 'own', to: 'devices/%c/own' },
]

test('why shows both topics, whichever is given', async () => {
  const broker = await startAdministered({ config: { rewrite } })
  await (await RawClient.connect(broker, 5, { clientId: 'old' })).subscribe('v1/old/cmd', 1)
  await RawClient.connect(broker, 5, { clientId: 'a/b' })
  const why = async (...args: string[]): Promise<string> => (await broker.run(['why', 'old', ...args])).out
  const delivered = /it receives devices\/old\/commands as v1\/old\/cmd[^]*answer\tyes/
  expect(await why('devices/old/commands')).toMatch(delivered)
  for (const text of [await why('v1/old/cmd'), await why('v1/old/cmd', '--from', 'a/b')]) {
    expect(text).toContain('v1/old/cmd is rewritten to devices/old/commands')
    expect(text).toMatch(delivered)
  }
  expect(await why('own', '--from', 'a/b')).toMatch(/answer\tno.*needs a client ID/)
})

test.for([
  ['pub', 'v1/ann/data', 5, 'rewritten to: devices/ann/telemetry\n'],
  ['sub', 'v1/ann/cmd', 0, 'rewritten to: devices/ann/commands\n'],
  ['sub', 'v1/ann/#', 0, 'rewritten to: devices/ann/telemetry, devices/ann/commands, v1/ann/#\n'],
  ['sub', 'v1/bob/#', 5, 'devices/bob/commands: '],
  ['pub', 'own', 5, 'needs a client ID'],
  ['sub', '$exclusive/a', 5, '$share/GROUP/a'],
] as const)('acl test ann %s %s exits with %i', async ([action, topic, code, text]) => {
  const file = join(temporaryFolder(), 'godwit.yaml')
  const permissions = [
    { effect: 'allow', who: 'everybody', actions: ['read'], topics: ['devices/ann/commands', 'v1/#'] },
  ]
  writeFileSync(file, JSON.stringify({ rewrite, permissions }))
  const result = await godwit(['acl', 'test', 'ann', action, topic, '-c', file])
  expect(result).toMatchObject({ code, out: expect.stringContaining(text) as string })
})
