import { expect, test } from 'vitest'
import { identityOf } from '../../src/clients/access/login/claims.ts'
import { rulesOf } from '../../src/clients/access/login/sql-rows.ts'
import type { StoredRule } from '../../src/clients/access/stored-access.ts'
import { AuthFiles, token, tokenKey } from '../support/auth.ts'
import { as, nodeOf } from './kit.ts'

const user = 'CN=*.lamp,O=acme'
const sources = {
  permissions: (effect: string, topic: string) =>
    identityOf({ user, permissions: [{ effect, actions: ['publish'], topics: [topic] }] }, 'jwt', 'token'),
  acl: (permission: string, topic: string) =>
    identityOf({ user, acl: [{ permission, action: 'publish', topic }] }, 'http', 'auth.http'),
  sql: (effect: string, topic: string) => rulesOf({ columns: ['effect', 'topic'], rows: [[effect, topic]] }, user),
}

test.for<[topic: string, fault?: string]>([
  ['secret/*', '* is not an MQTT wildcard'],
  ['secret.>', '> is not an MQTT wildcard'],
  ['secret/a,secret/b', 'does not separate topics'],
  ['secret/{user}', 'placeholder is not replaced'],
  ['secret/+/#'],
  [`secret/${user}/key`],
])('a deny rule for %s that a client gets when it authenticates: %s', ([topic, fault]) => {
  for (const [name, read] of Object.entries(sources)) {
    expect(read('deny', topic), name).toEqual(fault ? expect.stringContaining(fault) : expect.any(Object))
    expect(read('allow', topic), name).toEqual(expect.any(Object))
  }
})

test('a topic after eq is meant literally', () => {
  for (const read of [sources.acl, sources.sql]) expect(read('deny', 'eq secret/*')).toEqual(expect.any(Object))
})

const who = { everybody: true } as const
const denial: StoredRule = { effect: 'deny', who, actions: ['subscribe'], topics: ['secret'] }
const reading: StoredRule = { effect: 'allow', who, actions: ['subscribe', 'receive'], topics: ['#'] }
const publishing = { effect: 'allow', who, actions: ['publish'], topics: ['#'] }

function brokerWith(permissions: readonly object[], files = new AuthFiles()) {
  files.write('key.pem', tokenKey)
  const jwt = { key: 'key.pem', issuer: 'i', audience: 'a', claims: { permissions: 'mqtt' } }
  const yaml = `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nauth: ${JSON.stringify({ jwt })}`
  return nodeOf(files, `${yaml}\npermissions: ${JSON.stringify([publishing, ...permissions])}`)
}

test.for([
  ['store', 'store'],
  ['store', 'file'],
  ['store', 'token'],
  ['file', 'store'],
  ['file', 'token'],
  ['token', 'token'],
  ['token', 'store'],
] as const)(
  'a denial of subscribe in the %s withholds its messages from a filter that the %s allows',
  async (places) => {
    const rulesIn = (place: string): StoredRule[] => [denial, reading].filter((_, at) => places[at] === place)
    const { node, connect } = await brokerWith(rulesIn('file'))
    for (const rule of rulesIn('store')) await node.stored.change({ rules: [[rule.effect, rule]] })
    const mqtt = rulesIn('token').map(({ who: _, ...rule }) => rule)
    const client = await connect(0, as('ann', await token({ sub: 'ann', exp: 4e9, mqtt })))
    expect(await client.subscribe('#')).toBe(0)
    client.publish('secret', 'x').publish('open', 'x')
    expect(await client.expect('publish')).toMatchObject({ topic: 'open' })
  },
)

test('a start warns of a deny rule that an earlier release has stored, and that cannot work', async () => {
  const files = new AuthFiles()
  const { node } = await brokerWith([], files)
  node.stored.rules.set('old', { ...denial, topics: ['secret/*'] })
  await node.close()
  const { warnings } = await brokerWith([], files)
  expect(warnings).toContainEqual({ rule: 'old', why: expect.stringContaining('* is not an MQTT wildcard') as string })
})
