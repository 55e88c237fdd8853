// @run alone
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { Command } from 'commander'
import { beforeEach, expect, test } from 'vitest'
import { configFlags } from '../../src/cli/support/config-flags.ts'
import { variables } from '../../src/node/config/overrides.ts'
import { temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

const using = 'using ./godwit.yaml\n'
const rules = 'permissions: [{ effect: allow, who: everybody, actions: [publish], topics: [a] }]\n'

const run = (line: string, env = {}) =>
  godwit(line.split(' '), { env: { GODWIT_DURABILITY: '', GODWIT_DATA: '', ...env } })

async function isUsed(flags: string, env = {}): Promise<boolean> {
  return (await run(`config check ${flags}`.trim(), env)).err.startsWith(using)
}

beforeEach(() => {
  const before = process.cwd()
  process.chdir(temporaryFolder())
  return () => process.chdir(before)
})

test.for(['', 'data: state\n'])(
  'no flag or variable but another file leaves out the file %j',
  { tags: ['slow'] },
  async (data) => {
    writeFileSync('godwit.yaml', data + rules)
    for (const { long, required } of configFlags(new Command()).options)
      expect(await isUsed(required ? `${long} 1` : `${long}`), long).toBe(long !== '--config')
    for (const name of variables) expect(await isUsed('', { [name]: '1' }), name).toBe(name !== 'GODWIT_CONFIG')
    const { out } = await run('config show --log-level debug --listen tcp://127.0.0.1:0')
    for (const setting of [/^logLevel\tdebug/m, /^permissions/m, data ? /^data\t.*state/m : /^data\t.*godwit-data/m])
      expect(out).toMatch(setting)
  },
)

test.for([
  ['limts: {}\n', 'godwit-data'],
  ['data: state\nlimits: [\n', 'state'],
  ['dta: state # here\r\n', 'state'],
  ['data:state\n', 'state'],
  ['data state\n', 'state'],
  ['data: a\ndata: "state"\n', 'state'],
  ['{ data: state, limts: {} }\n', 'state'],
] as const)('the mistake in %j stops a start on %s, and on any other directory', async ([text, own]) => {
  writeFileSync('godwit.yaml', text)
  for (const line of [
    'start --log-level debug',
    `start --data ${own}`,
    `config show --data ${own}`,
    'start --data other',
  ])
    expect(await run(line), line).toMatchObject({ code: 3, err: expect.stringContaining('godwit.yaml:') as string })
})

test.for([
  ['a directory', () => mkdirSync('godwit.yaml')],
  ['a link without a target', () => symlinkSync('gone.yaml', 'godwit.yaml')],
] as const)('%s in place of the file stops each start that names no other file', async ([, create]) => {
  create()
  for (const line of ['start', 'start --log-level debug', 'start --data state'])
    expect(await run(line), line).toMatchObject({ code: 3, err: expect.stringContaining('cannot read') as string })
  writeFileSync('other.yaml', rules)
  expect(await run('config check --config other.yaml')).toMatchObject({ code: 0 })
})
