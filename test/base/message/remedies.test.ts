import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { expect, test } from 'vitest'
import { program } from '../../../src/cli/program.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { remedies, remedyFor } from '../../../src/base/message/remedies.ts'
import { root } from '../../support/program.ts'

const texts = [...new Set([...Object.values(remedies), ...Object.values(Reason).map(remedyFor)].map(String))]
const keysOf = (text: string): string[] => text.match(/\b[a-z]+(\.[a-zA-Z]+)+/g) ?? []
const commandsOf = (text: string): string[][] =>
  [...text.matchAll(/godwit ([a-z]+) ?([a-z]*)/g)].map((match) => match.slice(1))

test('each remedy names a key or a command', () => {
  expect(texts.filter((text) => keysOf(text).length + commandsOf(text).length === 0)).toEqual([])
})

test('each key in a remedy is in the configuration reference', () => {
  const reference = readFileSync(join(root, 'docs/reference/configuration.md'), 'utf8').replaceAll('[]', '')
  const keys = texts.flatMap(keysOf)
  expect(keys.length).toBeGreaterThan(20)
  expect(keys.filter((key) => !reference.includes(`\`${key}\``) && !reference.includes(`\`${key}.`))).toEqual([])
})

test('each command in a remedy exists', async () => {
  const screen = { write: () => {} }
  const named = (parent: Command, name = ''): Command | undefined => parent.commands.find((one) => one.name() === name)
  const commands = texts.flatMap(commandsOf)
  expect(commands.length).toBeGreaterThan(20)
  for (const [name = '', next] of commands) {
    const command = named(await program([name], { stdout: screen, stderr: screen } as never), name)
    const found = command?.commands.length === 0 ? command : command && named(command, next)
    expect(found, `godwit ${name} ${next}`).toBeDefined()
  }
})
