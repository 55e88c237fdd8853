import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { keysOf } from '../../../src/node/config/keys.ts'
import { isSecretName, shownUrl } from '../../../src/node/config/secrets.ts'
import { operatedNode } from '../../admin/operated.ts'
import { godwit } from '../../cli/godwit.ts'
import { temporaryFolder } from '../../support/broker.ts'
import { bySize } from '../../support/size.ts'
import { errorText } from './given.ts'

// Each secret contains "sesame" or "424242".
const leak = /sesame|424242/i
const token = 'Qx7sesameTq0-Zk3vN8_pL5wYb2RfH6jMd9CsA1uEg4'
/** They can be recognised at any key. */
const evident = [
  token,
  'godwit-join-sesame',
  'https://anna:sesame@host/',
  'https://sesame@host/',
  'https://anna:open sesame/x@host/',
  'https://host/?key=sesame',
  'anna:sesame@host:1',
  'host=db password=sesame',
  '-----BEGIN PRIVATE KEY-----\nsesame\n-----END PRIVATE KEY-----\n',
  { anna: 'sesame' },
  { sesame: null },
  [['sesame']],
]
const keys = [...keysOf()]
const secretKeys = keys.filter(({ key }) => isSecretName(key.replaceAll('[]', '.0')) && !key.includes('NAME'))

/** The other keys that a section needs, so that its files are read. */
const required: Readonly<Record<string, object>> = {
  'listeners[]': { url: 'tls://127.0.0.1:0' },
  tls: { cert: 'server.pem', key: 'server.key' },
  'sni[]': { hosts: ['a'], cert: 'server.pem', key: 'server.key' },
  'tokens[]': { scope: 'read' },
  jwt: { issuer: 'a', audience: 'a' },
  http: { url: 'https://host/' },
  replica: { url: 'postgres://host/db' },
  tracing: { endpoint: 'http://host' },
}

function fileWith(key: string, value: unknown): string {
  const wrap = (inner: unknown, name: string): object => {
    const filled = typeof inner === 'object' && inner !== value ? { ...required[name], ...inner } : inner
    return name.endsWith('[]') ? { [name.slice(0, -2)]: [filled] } : { [name]: filled }
  }
  return stringify(key.split('.').reduceRight(wrap, value))
}

test('each text that the schema describes as a secret, or as a file with one, counts as secret', () => {
  const described = keys.filter(({ schema: { type, description = '' } }) => {
    return type === 'string' && /^(File with|File that contains|Token|Private key)/.test(description)
  })
  expect(described.length).toBeGreaterThan(8)
  expect(described.filter((one) => !isSecretName(one.key.replaceAll('[]', '.0')))).toEqual([])
})

describe('an error shows no secret', () => {
  test.each(secretKeys.map(({ key }) => key))('at %s', (key) => {
    const parent = key.replace(/(\[\])?\.\w+$/, '$1')
    const errors = [
      ...['sesame', 'open/sesame+1=', 424242, ['sesame']].map((value) => fileWith(key, value)),
      ...[`${key}x`, parent].map((other) => fileWith(other, 'sesame')),
    ].map((file) => errorText({ file }))
    expect(errors.filter((text) => leak.test(text))).toEqual([])
    expect(errors.filter((text) => text !== 'no error').length).toBeGreaterThan(3)
  })

  test('at any key or variable', { tags: ['slow'] }, () => {
    // The keys of these maps are names.
    const others = keys.filter(({ schema }) => typeof schema.additionalProperties !== 'object')
    // In the smaller sizes, each key gets three of the texts and one of the structures.
    const step = bySize(3, 1)
    const errors = others.flatMap(({ key, variable }, turn) =>
      evident
        .filter((_, at) => at % step === turn % step)
        .flatMap((value) => [
          errorText({ file: fileWith(key, value) }),
          variable && typeof value === 'string' ? errorText({ env: { [variable]: value } }) : '',
        ]),
    )
    expect(errors.filter((text) => leak.test(text))).toEqual([])
  })

  test.each([
    '!sesame',
    '!sesame!',
    '!a!sesame',
    '!<sesame',
    '*sesame',
    '&sesame [',
    '|sesame',
    '>sesame',
    '@sesame',
    '"\\U424242zz"',
    '"a" sesame',
    "'sesame",
    '] sesame',
    'a: sesame',
    '!!int sesame',
    '[sesame',
    '{sesame}',
  ])('for the YAML value %s', (value) => {
    const users = { 'etc/users.yaml': `users:\n  anna:\n    password: ${value}\n` }
    for (const given of [
      { file: `cluster:\n  joinToken: ${value}` },
      { file: 'auth: { users: users.yaml }', files: users },
    ])
      expect(errorText(given)).toMatch(/^etc\/\w+\.yaml:\d+:\d+: (?!.*(sesame|424242))/s)
  })

  test.each([
    'sesame',
    '%sesame\n---\n',
    'cluster:\n  joinToken:sesame',
    'cluster:\n  joinToken=sesame',
    'cluster:\n  node: a\n    joinToken sesame',
    'cluster: { joinToken:sesame }',
    'cluster: { joinToken sesame }',
    'cluster: { joinToken: a,sesame }',
    'postgres://anna:sesame@host/db: 1',
  ])('for the file %j', (file) => expect(errorText({ file })).toMatch(/^etc\/godwit\.yaml:\d+:\d+: (?!.*sesame)/s))

  test.each([
    'start --join-tokn=sesame',
    'start --listen tcp://anna:sesame@127.0.0.1:0',
    'start --listen=ws://127.0.0.1:0/?key=sesame',
    `start --config ${token}`,
    'status -Psesame',
    'status --admin http://anna:sesame@127.0.0.1:1',
    `status --admin 127.0.0.1:1 --token-file ${token}`,
    'pub -L mqt://anna:sesame@127.0.0.1:1/a -m 1',
    'pub --proxy socks://anna:sesame@127.0.0.1:1 -t a -m 1',
    'users add anna --file /dev/null/users.yaml --password-file opensesame',
    'godwit-join-sesame',
  ])('for godwit %s', async (line) => {
    const { code, out, err } = await godwit(line.split(' '))
    expect([code === 0, out + err]).toEqual([false, expect.stringMatching(/^(?!.*sesame).*error/s)])
  })
})

test.each([
  ['https://host:1/a', 'https://host:1/a'],
  ['https://host/a?key=1#b', 'https://host/a?(hidden)'],
  ['https://anna:a@b@host/a#b', 'https://(hidden)@host/a#(hidden)'],
  ['https://anna:a?b@host/', 'https://(hidden)'],
])('%s is shown as %s', (url, shown) => expect(shownUrl(url)).toBe(shown))

test('settings, differences, reloads and logs name a changed secret, and do not show it', async () => {
  const { ask, write, run, command, file, auditLines } = await operatedNode()
  const text = (n: number): string => `tracing: { endpoint: 'http://127.0.0.1:1/?key=sesame${n}' }
auth: { http: { url: 'http://127.0.0.1:1/?key=sesame${n}#sesame' } }`
  const other = join(dirname(file), 'other.yaml')
  const env = {
    GODWIT_DURABILITY: '',
    GODWIT_REPLICA: 'postgres://a:sesame@127.0.0.1:1/b',
    GODWIT_ADMIN_TOKEN_FILE: token,
  }
  writeFileSync(
    other,
    `${text(3)}\ncluster: { node: a, listen: '127.0.0.1:1', join: ['127.0.0.1:2'], joinToken: sesame }`,
  )
  const outputs = []
  for (const n of [1, 2]) {
    write(text(n))
    outputs.push((await run('config', 'reload')).out)
  }
  outputs.push(
    (await ask('GET', '/v1/config')).text,
    (await godwit(['config', 'show', '-c', other], { env })).out,
    (await godwit(['config', 'diff', file, other])).out,
  )
  for (const output of outputs) expect(output).toContain('auth.http.url')
  expect((await run('config', 'diff', file)).out).not.toContain('auth.http.url')
  write('replica: { passwordFile: [sesame] }')
  outputs.push((await run('config', 'reload')).err, JSON.stringify(await auditLines()), command.err.text)
  expect(outputs.filter((output) => leak.test(output))).toEqual([])
})

test.each([
  [
    'a header',
    { outputs: { a: { filter: 'a', to: 'https://host/', headers: { 'X-Key': 'sesame', 'x.pin': 424242 } } } },
  ],
  ['the path of a webhook', { outputs: { a: { filter: 'a', to: 'https://host/T1/B1/sesame0123456789abcdefgh' } } }],
  ['a short path of a webhook', { outputs: { a: { filter: 'a', to: 'https://host/sesame' } } }],
  ['a short path of a connector', { connectors: { a: { to: 'HTTP://host/api/webhook/sesame' } } }],
  ['the path of a service', { auth: { http: { url: 'https://host/42424242-0000-4000-8000-000000000000' } } }],
  [
    'a constant in the body for a service',
    { auth: { http: { url: 'https://host/', body: { u: '${username}', app: 'sesame', more: { pin: 424242 } } } } },
  ],
  ['the user of a bridge', { bridges: { a: { url: 'mqtt://host', out: ['a'], username: token, password: 'sesame' } } }],
])('config show and config diff hide %s', async (_, config) => {
  const folder = temporaryFolder()
  const [empty, file] = [join(folder, 'empty.yaml'), join(folder, 'godwit.yaml')]
  writeFileSync(empty, '{}')
  writeFileSync(file, stringify(config))
  for (const args of [
    ['show', file],
    ['show', file, '--json'],
    ['diff', empty, file],
  ]) {
    const { out, err } = await godwit(['config', ...args])
    expect(out + err).toContain('(hidden)')
    expect(out + err).not.toMatch(leak)
  }
})
