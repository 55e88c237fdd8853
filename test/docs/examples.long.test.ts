import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { commandsOf, runCommands } from '../support/examples.ts'
import { pages } from '../support/markdown.ts'
import { OperatorGuide } from '../support/operator-guide.ts'
import { godwit, root, run, temporary } from '../support/program.ts'

// docs.test.ts has the checks that need no running broker.
const all = pages()

test('the commands of the README run', () => runCommands(commandsOf(all.find(({ name }) => name === 'README.md')!)))

test('the client in the README sets a desired value, which a sleeping meter receives', async () => {
  const { examples } = all.find(({ name }) => name === 'README.md')!
  const guide = new OperatorGuide()
  const save = async (file: string, language: string, end = ''): Promise<void> => {
    const { text } = examples.find((one) => one.language === language)!
    writeFileSync(join(guide.folder, file), await guide.onFreePorts(`${text}\n${end}`))
  }
  await save('godwit.yaml', 'yaml', 'admin: { listen: 127.0.0.1:18083 }\n')
  await save('backend.mts', 'ts')
  mkdirSync(join(guide.folder, 'node_modules'))
  symlinkSync(root, join(guide.folder, 'node_modules/godwit'))
  await guide.type('godwit start')
  await guide.type(`godwit pub -i meter-1 -q 1 -t devices/meter-1/status -m '{"interval":900}'`)
  await guide.type('GODWIT_TOKEN=$(godwit tokens add backend --scope command)')
  await guide.type('node backend.mts # prints "meter-1 pending"')
  await guide.type('godwit sub -i meter-1 -q 1 -t devices/meter-1/config -C 1 # prints "{"interval":300}"')
})

test('the help begins with three commands that deliver a message, starting in an empty folder', async () => {
  const { out } = await godwit(['--help']).ended()
  const [text = ''] = out.split('\n\n')
  const commands = commandsOf({ examples: [{ language: 'sh', text }] } as never)
  expect(commands.map(([name]) => name)).toEqual(['start', 'sub', 'pub'])
  await runCommands(commands)
})

test('the programs compile, and the embedded broker of the README runs', async () => {
  const folder = temporary()
  const modules = join(folder, 'node_modules')
  mkdirSync(join(modules, '@types'), { recursive: true })
  symlinkSync(root, join(modules, 'godwit'))
  for (const name of ['aedes', 'amqplib', 'mqtt', 'ws', '@stomp', '@types/node', '@types/ws'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name))
  // The client of the guide to Kafka is installed only for the size `full`.
  const confluent = join(root, '.peers/confluent/node_modules/@confluentinc')
  const hasConfluent = existsSync(confluent)
  if (hasConfluent) symlinkSync(confluent, join(modules, '@confluentinc'))
  // The packages in the guide to Aedes have no type declarations. The tests of the import run its modules.
  const checked = all.filter(
    ({ name }) => name !== 'docs/guides/aedes.md' && (hasConfluent || name !== 'docs/guides/kafka.md'),
  )
  const programs = checked.flatMap(({ name, examples }) =>
    examples
      .filter(({ language, text }) => /^[jt]s$/.test(language) && text.includes('import '))
      // A program that names its file in the first line can be imported by another one.
      .map(({ text }, at) => ({
        name,
        text,
        file: /^\/\/ (\w+)\.m[jt]s\n/.exec(text)?.[1] ?? `${name.replace(/\W/g, '-')}-${at}`,
      })),
  )
  expect(programs.length).toBeGreaterThan(1)
  expect(new Set(programs.map(({ file }) => file)).size).toBe(programs.length)
  for (const { file, text } of programs) writeFileSync(join(folder, `${file}.mts`), text)
  const options = ['--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', '--types', 'node']
  const files = programs.map(({ file }) => `${file}.mts`)
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  const compiled = await run(process.execPath, [compiler, ...options, '--allowImportingTsExtensions', ...files], {
    cwd: folder,
  })
  expect(compiled).toEqual({ code: 0, out: '', err: '' })
  for (const { text } of programs.filter(({ name, text }) => name === 'README.md' && text.includes('createBroker'))) {
    writeFileSync(join(folder, 'example.mjs'), text)
    const { code, err } = await run(process.execPath, ['example.mjs'], { cwd: folder })
    expect([code, err]).toEqual([0, ''])
  }
}, 600_000)
