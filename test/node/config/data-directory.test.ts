import { mkdirSync, realpathSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { containsStore } from '../../../src/base/platform/files/data-location.ts'
import { defaultsFrom } from '../../../src/cli/commands/config/location.ts'
import { readTextFile } from '../../../src/cli/support/read-file.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { temporary } from '../../support/program.ts'

const mosquitto = 'listener 1883 127.0.0.1\nallow_anonymous true\npersistence true\n'
const files = { readFile: readTextFile, containsStore }
const kinds = {
  'no data': ['godwit.yaml', 'logLevel: info'],
  data: ['godwit.yaml', 'data: /mounted/godwit'],
  'the default as data': ['godwit.yaml', 'data: image'],
  'no location': ['mosquitto.conf', mosquitto],
  location: ['mosquitto.conf', `${mosquitto}persistence_location /mounted/\n`],
  'a path as persistence_file': ['mosquitto.conf', `${mosquitto}persistence_file /mounted/m.db\n`],
} as const

function prepare(kind: keyof typeof kinds, hasStore: boolean) {
  const folder = temporary()
  const [name, text] = kinds[kind]
  const [config, image] = [join(folder, name), join(folder, 'image')]
  writeFileSync(config, text)
  mkdirSync(join(image, 'lost+found'), { recursive: true })
  if (hasStore) writeFileSync(join(image, 'store.json'), '{}')
  return { folder, config, image, env: { GODWIT_DEFAULT_DATA: image } }
}

test.for([
  ['no data', false, 'image', false],
  ['no data', true, 'image', false],
  ['data', false, '/mounted/godwit', false],
  ['data', true, '/mounted/godwit', true],
  ['the default as data', true, 'image', false],
  ['no location', false, 'image', false],
  ['no location', true, 'image', false],
  ['location', false, '/mounted/godwit', false],
  ['location', true, '/mounted/godwit', true],
  ['a path as persistence_file', false, '/mounted/godwit', false],
] as const)('a file with %s; a store in the default: %s; means %s; stops: %s', ([kind, hasStore, expected, stops]) => {
  const { folder, config, image, env } = prepare(kind, hasStore)
  const chosen = (flags: { data?: string }, more: Record<string, string>) => {
    const loaded = loadConfig({ flags: { config, ...flags }, env: { ...env, ...more }, ...files })
    return [loaded.data, loaded.dataWarning !== undefined]
  }
  if (stops) expect(() => chosen({}, {})).toThrow(`set GODWIT_DATA='${image}'`)
  else expect(chosen({}, {})).toEqual([resolve(folder, expected), false])
  expect(defaultsFrom(config, {}, env).data).toBe(resolve(folder, expected))
  expect(chosen({}, { GODWIT_DATA: '/variable' })).toEqual(['/variable', false])
  expect(chosen({ data: '/flag' }, { GODWIT_DATA: '/variable' })).toEqual(['/flag', false])
})

test.for(['file', 'flag'])('a store below a directory named ~ stops the start, with the path in a %s', (place) => {
  const folder = realpathSync(temporary())
  const [config, old] = [join(folder, 'godwit.yaml'), join(folder, '~/godwit')]
  mkdirSync(old, { recursive: true })
  writeFileSync(join(old, 'store.json'), '{}')
  const before = process.cwd()
  if (place === 'flag') process.chdir(folder)
  onTestFinished(() => process.chdir(before))
  const load = (data: string) => {
    writeFileSync(config, `data: ${data}`)
    return loadConfig({ flags: place === 'flag' ? { data } : { config }, env: {}, ...files })
  }
  expect(() => load('~/godwit')).toThrow(`${old} has a broker's data`)
  expect(load(old).data).toBe(old)
})

test.for<[stores: string[], text: string, data: string | undefined, outcome: 'starts' | 'warns' | 'stops']>([
  [[], '', undefined, 'starts'],
  [['beside'], '', undefined, 'starts'],
  [['shell'], '', undefined, 'stops'],
  [['shell', 'beside'], '', undefined, 'warns'],
  [['shell'], 'data: godwit-data', undefined, 'starts'],
  [['shell'], '', '/flag', 'starts'],
  [['shell'], 'durability: memory', undefined, 'starts'],
])('stores in %j, the file %j and --data %s: the broker %s', ([stores, text, data, outcome]) => {
  const folder = realpathSync(temporary())
  for (const name of ['shell', 'beside']) mkdirSync(join(folder, name, 'godwit-data'), { recursive: true })
  for (const name of stores) writeFileSync(join(folder, name, 'godwit-data/store.json'), '{}')
  const config = join(folder, 'beside/godwit.yaml')
  writeFileSync(config, text)
  const before = process.cwd()
  process.chdir(join(folder, 'shell'))
  onTestFinished(() => process.chdir(before))
  const load = () => loadConfig({ flags: { config, data }, env: {}, ...files })
  expect(loadConfig({ flags: { config, data }, env: {}, readFile: () => text }).dataWarning).toBeUndefined()
  const line = `data: "${join(folder, 'shell/godwit-data')}"`
  if (outcome === 'stops') return expect(load).toThrow(line)
  const { data: used, dataWarning } = load()
  expect([used, dataWarning?.includes(line)]).toEqual([
    data ?? join(folder, 'beside/godwit-data'),
    outcome === 'warns' || undefined,
  ])
  if (data === undefined) expect(defaultsFrom(config, {}, {}).data).toBe(used)
})
