import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { bearer, tokenFiles, tokenNode } from '../admin/tokens/kit.ts'
import { temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

async function commandNode(files = tokenFiles()) {
  const site = await tokenNode(files)
  const run = (line: string, ...more: string[]) =>
    godwit([...line.split(' '), ...more, '--data', join(files.folder, 'data')])
  return { ...site, run, token: async (line: string) => (await run(`tokens add ${line}`)).out.trim() }
}

test('add prints only the token, ls shows its limit and last use, and rm revokes it', async () => {
  const { run, token, status } = await commandNode()
  const added = await run('tokens add portal --scope command --where customer=acme --where site=a --group pumps')
  expect(added).toMatchObject({ code: 0, out: expect.stringMatching(/^godwit_[\w-]{43}\n$/) as string })
  expect(added.err).not.toContain(added.out.trim())
  await token('prices --scope publish --filter a/# --filter b --expires 90d')
  expect(await status(bearer(added.out.trim()), 'GET', '/v1/status')).toBe(403)
  const time = expect.stringMatching(/^\d{4}-.*Z$/) as string
  const lines = (await run('tokens ls --no-headers')).out.trim().split('\n')
  expect(lines.map((line) => line.split('\t'))).toEqual([
    ['portal', 'command', 'group=pumps, customer=acme,site=a', 'never', time],
    ['prices', 'publish', 'a/#, b', time, 'never'],
  ])

  for (const [line, code, text] of [
    ['add x', 2, '--scope'],
    ['add x --scope enrol', 2, 'requires --group'],
    ['add x --scope publish', 2, 'requires --filter'],
    ['add x --scope read --group a --group b', 2, 'only with the scope enrol'],
    ['add x --scope read --expires 90', 2, 'a duration'],
    ['add portal --scope read', 5, 'already exists'],
    ['rm portal', 2, '--yes'],
    ['rm portal --yes', 0, 'revoked the token portal'],
    ['rm portal --yes', 4, 'there is no token "portal"'],
  ] as const)
    expect(await run(`tokens ${line}`), line).toMatchObject({ code, err: expect.stringContaining(text) as string })
  expect(await status(bearer(added.out.trim()))).toBe(401)
})

test('users add works with an enrol token', async () => {
  const { node, files, run, token } = await commandNode()
  const file = join(files.folder, 'station')
  writeFileSync(file, await token('station --scope enrol --group meters'), { mode: 0o600 })
  const added = await run('users add meter-1 --stored --generate --token-file', file)
  expect(added).toMatchObject({ code: 0, out: expect.stringMatching(/^\S+\n$/) as string })
  expect(node.stored.users.get('meter-1')).toMatchObject({ groups: ['meters'] })
})

test('a backup has the tokens, and a restore keeps later revocations', async () => {
  const first = await commandNode()
  const tokens = [await first.token('kept --scope read'), await first.token('stolen --scope read')]
  const backup = (await first.run('backup create', temporaryFolder())).out.trim()
  tokens.push(await first.token('later --scope read'))
  await first.revoke('stolen')
  await first.node.close()
  const restored = await first.run('restore --replace --yes', backup)
  expect(restored).toMatchObject({ code: 0, err: expect.stringContaining('revoked the token stolen') as string })
  const { status } = await commandNode(first.files)
  expect(await Promise.all(tokens.map((token) => status(bearer(token))))).toEqual([200, 401, 401])
})
