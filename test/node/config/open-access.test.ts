import { expect, test } from 'vitest'
import { errorText, type Given, load } from './given.ts'

const files = { 'etc/acl': 'topic read a/#\n' }
const auth = 'auth: { users: users.yaml }'
const acl = 'auth: { mosquitto: { acl_file: acl } }'
const rules = 'permissions: [{ effect: allow, who: everybody, actions: [publish], topics: [a] }]'
const listeners = (...entries: string[]): string => `listeners: [${entries.map((one) => `{ url: ${one} }`).join(', ')}]`
const everywhere = listeners('tcp://0.0.0.0:1')
const firstUser = { GODWIT_FIRST_USER: 'ann' }

test.for<[what: string, lines: string[], more?: Given]>([
  ['passwords', [everywhere, auth]],
  ['anonymous clients', [everywhere, 'allowPublic: true']],
  ['a first user', [everywhere], { env: firstUser }],
  ['an address from a flag', [auth], { flags: { listen: ['tcp://0.0.0.0:1'] } }],
  ['another protocol', [listeners('amqp://10.0.0.1:1'), auth]],
  ['rules for another listener', [listeners('tcp://0.0.0.0:1, auth: {}', `tcp://0.0.0.0:2, ${acl}`)]],
])('a public listener with %s needs the line that the error names', ([, lines, more]) => {
  const error = errorText({ ...more, files, file: lines.join('\n') })
  const line = /\$ topics included, add this line to etc\/godwit.yaml: (.*)$/.exec(error)?.[1]
  expect(load({ ...more, files, file: [...lines, line].join('\n') })).toMatchObject({
    allowsAll: true,
    permissions: undefined,
  })
})

test.for<[what: string, given: Given]>([
  ['loopback', { file: auth }],
  ['no file', { flags: { listen: ['tcp://0.0.0.0:1'], allowPublic: true } }],
  ['no file, and a first user', { flags: { listen: ['tcp://0.0.0.0:1'] }, env: firstUser }],
  ['rules', { file: [everywhere, auth, rules].join('\n') }],
  ['stored rules', { file: [everywhere, auth, 'permissions: stored'].join('\n') }],
  ['an acl_file', { file: [everywhere, acl].join('\n') }],
  ['the general acl_file', { file: [listeners('tcp://0.0.0.0:1, auth: {}'), acl].join('\n') }],
  ['a mosquitto.conf', { flags: { config: 'm.conf' }, files: { 'm.conf': 'listener 1\nallow_anonymous true\n' } }],
])('a configuration with %s needs no such line', ([, given]) => {
  expect(load({ files, ...given }).allowsAll).toBe(false)
})

test.for<[line: string, variable: string, rules: number | undefined, allowsAll: boolean]>([
  ['', 'allow-all', undefined, true],
  ['permissions: stored', 'allow-all', undefined, true],
  ['permissions: allow-all', 'stored', 0, false],
  [rules, 'allow-all', 1, false],
  [rules, 'stored', 1, false],
])('GODWIT_PERMISSIONS never drops rules: %j and %s', ([line, variable, count, allowsAll]) => {
  const config = load({ file: [everywhere, auth, line].join('\n'), env: { GODWIT_PERMISSIONS: variable } })
  expect([config.permissions?.length, config.allowsAll]).toEqual([count, allowsAll])
})

test.for<[admin: string, more: string, opens: 'nothing' | 'the REST API' | 'both']>([
  ['', '', 'nothing'],
  ['allowPublic: true', '', 'the REST API'],
  ['', 'allowPublic: true', 'the REST API'],
  ['allowPublic: true', 'allowPublic: true', 'both'],
])('admin: { %s } with %j opens %s', ([admin, more, opens]) => {
  const base = [`admin: { listen: '0.0.0.0:2', ${admin} }`, more, rules]
  const starts = (...lines: string[]): boolean => errorText({ file: [...base, ...lines].join('\n') }) === 'no error'
  expect([starts(everywhere, auth), starts(everywhere)]).toEqual([opens !== 'nothing', opens === 'both'])
})
