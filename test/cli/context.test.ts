import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

let env: Record<string, string>
beforeEach(() => (env = { XDG_CONFIG_HOME: join(temporaryFolder(), 'new') }))

const run = (args: readonly string[], more: Record<string, string> = {}) => godwit(args, { env: { ...env, ...more } })

test('a context selects the node for admin commands', async () => {
  const { node } = await startAdministered()
  const other = await startAdministered()
  const tokenFile = join(node.data!, 'admin-token')
  const admin = new URL(node.admin!).host
  expect(await run(['context', 'add', 'plant', '--admin', admin, '--token-file', tokenFile])).toEqual({
    code: 0,
    out: '',
    err: 'select it with --context plant, or for all commands: godwit context use plant\n',
  })
  await run(['context', 'add', 'other', '--data', other.node.data!])
  const stats = ['cluster', 'status', '--json']
  const incarnationOf = async (args: readonly string[], more?: Record<string, string>) => {
    const { out, err } = await run([...stats, ...args], more)
    expect(err).toBe('')
    return (JSON.parse(out) as { nodes: { incarnation: number }[] }).nodes[0]!.incarnation
  }
  const plant = await incarnationOf(['--context', 'plant'])
  const second = await incarnationOf([], { GODWIT_CONTEXT: 'other' })
  expect(plant).not.toBe(second)
  expect((await run(['context', 'use', 'plant'])).code).toBe(0)
  expect(await incarnationOf([])).toBe(plant)
  // What is more specific wins.
  expect(await incarnationOf([], { GODWIT_CONTEXT: 'other' })).toBe(second)
  expect(await incarnationOf([], { GODWIT_DATA: other.node.data! })).toBe(second)
  expect(await incarnationOf(['--data', other.node.data!], { GODWIT_CONTEXT: 'plant' })).toBe(second)
  expect((await run(['context', 'ls'])).out).toBe(
    `CURRENT\tNAME\tADMIN\tTOKEN FILE\tDATA\n*\tplant\t${admin}\t${tokenFile}\t\n\tother\t\t\t${other.node.data}\n`,
  )
  await run(['context', 'rm', 'plant'])
  expect((await run(['context', 'ls', '--no-headers'])).out).toBe(`\tother\t\t\t${other.node.data}\n`)
  expect((await run(stats)).code).toBe(1)
})

test('errors name the mistake', async () => {
  expect(await run(['context', 'use', 'none'])).toEqual({
    code: 4,
    out: '',
    err: 'error: there is no context "none": see godwit context ls\n',
  })
  expect((await run(['cluster', 'status', '--context', 'none'])).code).toBe(4)
  expect((await run(['context', 'add', 'a', '--admin', '127.0.0.1:1'])).code).toBe(2)
  expect((await run(['context', 'add', 'a', '--admin', 'x', '--token-file', 'y'])).code).toBe(2)
  expect((await run(['cluster', 'status', '--context', 'a', '--data', 'b'])).code).toBe(2)
  await run(['context', 'add', 'a', '--data', 'b'])
  writeFileSync(join(env['XDG_CONFIG_HOME']!, 'godwit/contexts.json'), '{')
  expect(await run(['context', 'ls'])).toMatchObject({ code: 3, out: '' })
})
