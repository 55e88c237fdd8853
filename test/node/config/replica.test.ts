import { expect, test } from 'vitest'
import { type Config, loadConfig } from '../../../src/node/config/config.ts'
import { changesOf, needsRestart, settingsOf } from '../../../src/node/config/settings.ts'
import { errorText, load } from './given.ts'

const replica = 'replica: postgres://db/mqtt\n'
const settings = (config: Config, env = {}) => settingsOf(config, { flags: {}, env })

test.each([
  ['postgres://db', 'postgres://db', undefined],
  [
    'postgresql://me@a:1,[::1]:2,c/mqtt?sslmode=require',
    'postgresql://me@a:1,[::1]:2,c/mqtt?sslmode=require',
    undefined,
  ],
  ['POSTGRES://me:secret%2F@a:1,b:2/mqtt', 'postgres://me@a:1,b:2/mqtt', 'secret/'],
  ['postgres://me:a@b:secret@db/mqtt', 'postgres://me@db/mqtt', 'a@b:secret'],
])('%s is accepted in each form, and shown without its password', (text, url, password) => {
  const forms = [
    { file: `replica: ${text}` },
    { file: `replica:\n  url: ${text}` },
    { file: replica, env: { GODWIT_REPLICA: text } },
  ]
  for (const given of forms) {
    const config = loadConfig({ flags: { config: 'f' }, env: given.env ?? {}, readFile: () => given.file })
    expect(config.replica).toEqual({
      url,
      password,
      schema: 'godwit',
      whenUnreachable: 'reject',
      timeoutSeconds: 5,
      warmCopies: true,
      node: 'broker',
    })
    const shown = settings(config, given.env)
    const values = shown.filter(({ key }) => /^(replica|durability)/.test(key)).map(({ value }) => value)
    expect(values).toEqual(['replicated', url, 'godwit', 'reject', 5, true])
    expect(JSON.stringify(shown)).not.toContain('secret')
  }
})

test('the variable has the URL, and the file the other settings', () => {
  const config = load({
    file: 'replica: { passwordFile: pw, schema: east }\ncluster: { node: a, listen: "127.0.0.1:0" }',
    files: { 'etc/pw': 'se cret\r\n\r\n' },
    env: { GODWIT_REPLICA: 'postgres://me:other@db' },
  })
  expect(config.replica).toMatchObject({ password: 'se cret', schema: 'east', node: 'a' })
})

test('passwordFile can be read again', () => {
  const files = new Map([['f', 'replica: { url: "postgres://db", passwordFile: pw }']]).set('pw', 'old')
  const { replica } = loadConfig({ flags: { config: 'f' }, env: {}, readFile: (path) => files.get(path)! })
  files.set('pw', 'new\n')
  expect(replica!.readPassword!()).toBe('new')
  files.set('pw', '')
  expect(replica!.readPassword).toThrow('pw must contain only the password, on one line')
})

test.each([
  ['replica: {}', 'replica.url: is missing'],
  ['replica: mysql://me:secret@db', 'replica.url: must be a URL like'],
  ['replica: postgres://me:1/secret@db', 'percent-encoding'],
  ['replica: postgres://me:secret%@db', '%25'],
  ['replica: postgres://me:secret@db:70000', '65535'],
  ['replica: postgres://db?password=secret', 'use passwordFile'],
  ['replica: postgres://db?%70assword=secret', 'use passwordFile'],
  ['replica: postgres://db/mqtt&password=secret', 'use passwordFile'],
  ['replica: postgres://db?sslpassword=secret', 'use passwordFile'],
  ['replica: postgres://db?pwd=secret', 'the parameter pwd, which is not supported'],
  ['replica: postgres://db?secret', 'name=value'],
  ['replica: postgres://me:secret', 'percent-encoding'],
  ['replica: postgres://me:a?secret=1@db', 'percent-encoding'],
  ['replica: postgres://db?sslmode=secret', 'sslmode, which must be disable, allow'],
  ['replica: ["postgres://me:secret@db"]', 'replica: must be a URL, or a map'],
  ['replica: { password: secret }', 'replica.password: unknown key'],
  ['replica: { schema: a-b }', 'replica.schema: must be a name'],
  ['replica: { whenUnreachable: wait }', 'replica.whenUnreachable: must be reject, continue'],
  ['replica: { timeoutSeconds: 0 }', 'replica.timeoutSeconds: must be a number of seconds'],
  ['replica: { url: "postgres://db", passwordFile: none }', 'replica.passwordFile: cannot read etc/none'],
  ['replica: { url: "postgres://db", passwordFile: two }', 'must contain only the password, on one line'],
  [`${replica}durability: memory`, 'a replica requires on-disk storage'],
  ['durability: replicated', '1:13: durability: replicated needs a replica'],
  ['listeners: [{ url: "tcp://127.0.0.1:1", durability: replicated }]', 'listeners.0.durability: replicated needs'],
  ['durabilityByTopic: [{ filter: a, durability: replicated }]', 'durabilityByTopic.0.durability: replicated needs'],
])('refuses %j', (file, wanted) => {
  const text = errorText({ file, files: { 'etc/two': 'me\nsecret' } })
  expect(text).toContain(wanted)
  expect(text).not.toContain('secret')
})

test.each([
  ['replicated', 'replicated'],
  ['fsync', 'fsync'],
  ['os', 'fsync'],
  ['memory', 'memory'],
])('with a replica, %s gives %s', (name, durability) => {
  const file = `${replica}listeners: [{ url: "tcp://127.0.0.1:1", durability: ${name} }]\ndurabilityByTopic: [{ filter: a, durability: ${name} }]`
  expect(load({ file })).toMatchObject({ listeners: [{ durability }], durabilityByTopic: [{ durability }] })
})

test('a reload keeps the replica of the start, and its default class', () => {
  const reload = (config: Config, text: string): Config =>
    loadConfig({ flags: { config: 'etc/godwit.yaml' }, env: {}, readFile: () => text, running: { config, open: [] } })
  const fsync = 'durability: fsync'
  const [plain, replicated] = [load({}), load({ file: replica })]
  expect(reload(reload(plain, replica), replica + fsync)).toMatchObject({ durability: 'fsync', replica: undefined })
  expect(() => reload(plain, `${replica}durability: replicated`)).toThrow('restart the broker')
  expect(reload(replicated, fsync).durability).toBe('fsync')
  expect(reload(replicated, '').durability).toBe('replicated')
  const changes = changesOf(settings(replicated), settings(reload(replicated, 'replica: postgres://other')))
  expect(changes.filter(({ key }) => needsRestart(key)).map(({ key }) => key)).toEqual(['replica.url'])
})

const cluster = 'cluster: { node: a, listen: "127.0.0.1:0" }\n'

test.each([
  [replica + cluster, 8, 8],
  [`${replica + cluster}store: { checkpointBytes: ${2 ** 25} }`, 8, 32],
  [replica, undefined, 64],
  [cluster, undefined, 64],
])('only a node that can be taken over has a short log: %j', (file, segmentMiB, checkpointMiB) => {
  const { segmentBytes, checkpointBytes } = load({ file }).store!
  expect([segmentBytes && segmentBytes / 2 ** 20, checkpointBytes / 2 ** 20]).toEqual([segmentMiB, checkpointMiB])
})
