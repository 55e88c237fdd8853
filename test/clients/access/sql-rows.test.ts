import { expect, test } from 'vitest'
import { goAuthRules } from '../../../src/clients/access/login/sql-go-auth.ts'
import {
  maxRuleRows,
  ruleColumnsFault,
  rulesOf,
  userColumnsFault,
  userOf,
} from '../../../src/clients/access/login/sql-rows.ts'
import type { Rule } from '../../../src/clients/access/rules/rules.ts'
import type { SqlResult } from '../../../src/base/platform/sql/connection.ts'
import { quickHash } from '../../support/auth.ts'

const hash = await quickHash('pw')
const all = 'publish subscribe receive retain will shared'

function resultOf(...rows: Record<string, unknown>[]): SqlResult {
  return { columns: Object.keys(rows[0] ?? {}), rows: rows.map((row) => Object.values(row)) }
}

function textsOf(rules: readonly Rule[] | string): string[] | string {
  if (typeof rules === 'string') return rules
  return rules.map(
    ({ effect, actions, topics, filters }) =>
      `${effect} ${actions.join(' ')}: ${topics.join(' ')}${filters ? ` ${filters}` : ''}`,
  )
}

test.each<[string, Record<string, unknown>, object]>([
  ['a single column', { password_hash: hash }, {}],
  ['upper case and padding', { HASH: `${hash}  `, TENANT: 'north ', USER: 'm1  ' }, { tenant: 'north' }],
  ['binary strings', { hash: Buffer.from(`${hash}\0\0`), groups: Buffer.from('a') }, { groups: ['a'] }],
  ['NULL and empty values', { hash, groups: null, tenant: '' }, {}],
  ['the client ID of EMQX', { hash, clientid_override: 7 }, { clientId: '7' }],
  ['no such client ID', { hash, clientid_override: null }, {}],
  ['an array from an outer join', { hash, groups: ['a ', null, 7] }, { groups: ['a', '7'] }],
  ['a JSON array', { hash, groups: '["a,b", "c"]' }, { groups: ['a,b', 'c'] }],
  ['an array of an enum', { hash, groups: '{a,NULL,b}' }, { groups: ['a', 'b'] }],
  ['commas, and a number as tenant', { hash, groups: 'a, b,', tenant: 12 }, { groups: ['a', 'b'], tenant: '12' }],
])('a user with %s', (_, row, traits) => {
  const password: unknown = expect.objectContaining({ text: hash })
  expect(userOf(resultOf(row), 'm1')).toEqual({ password, ...traits })
})

test.each<[Record<string, unknown>[], string]>([
  [[{ hash }, { hash }], 'returns 2 rows'],
  [[{ hash: null }], 'hash is NULL'],
  [[{ hash: 'plain-secret' }], 'the column hash is not'],
  [[{ hash, groups: '["plain-secret"' }], 'groups are not a list'],
  [[{ hash, groups: { a: 1 } }], 'groups are not a list'],
  [[{ hash, tenant: 'a/plain-secret' }], 'tenant name is invalid'],
  [[{ hash, tenant: null }], 'tenant is NULL'],
  [[{ hash, tenant: true }], 'tenant name is invalid'],
])('unusable rows %# are refused without their values', (rows, fault) => {
  expect(userOf(resultOf(...rows), 'm1')).toContain(fault)
  expect(userOf(resultOf(...rows), 'm1')).not.toMatch(/plain-secret|argon2id\$v/)
})

test('the column user selects the row with the exact name', () => {
  const result = resultOf({ user: 'm1', hash, tenant: 'a' }, { user: 'M1', hash, tenant: 'b' })
  expect(['m1', 'M1', 'ḿ1'].map((name) => userOf(result, name))).toMatchObject([
    { tenant: 'a' },
    { tenant: 'b' },
    undefined,
  ])
})

test.each([
  [userColumnsFault, 'Hash id groups group_id', undefined],
  [userColumnsFault, 'secret groups', 'no column hash'],
  [userColumnsFault, 'hash tenant_id', 'tenant_id: name it tenant'],
  [userColumnsFault, 'hash group', 'group: name it groups'],
  [userColumnsFault, 'hash hash', 'hash twice'],
  [ruleColumnsFault, 'pattern', undefined],
  [ruleColumnsFault, 'pattern rw', 'no column topic'],
  [ruleColumnsFault, 'topic permission', 'column permission'],
  [ruleColumnsFault, 'topic rw actions', 'both'],
])('%o of %s', (faultOf, columns, fault) => {
  expect(faultOf(columns.split(' '))).toEqual(fault && expect.stringContaining(fault))
})

test.each([
  ['secret', 'no column tenant'],
  ['hash org', 'no column tenant'],
  ['hash Tenant', undefined],
])('with tenants, the columns %s have the fault %s', (columns, fault) => {
  expect(userColumnsFault(columns.split(' '), undefined, true)).toEqual(fault && expect.stringContaining(fault))
})

test.each<[Record<string, unknown>[], string[] | string]>([
  [[{ name: 'a/#' }, { name: null }, { name: 'dev-%u' }], [`allow ${all}: a/# dev-%u`]],
  [[{ topic: 'a', actions: 'Publish, will', effect: 'DENY ' }], ['deny publish will: a']],
  [
    [0, 1, 2, '3', 4].map((rw) => ({ topic: `t${rw}`, rw })),
    [
      'allow subscribe receive shared: t1',
      'allow publish retain will: t2',
      `allow ${all}: t3`,
      'allow subscribe shared: t4',
    ],
  ],
  [[{ topic: 'a/${username}/x-${clientid}', effect: 'deny' }], [`deny ${all}: a/%u/x-%c`]],
  [[{ topic: 'eq a/b', effect: 'deny' }], [`deny ${all}: a/b`]],
  [[{ topic: 'eq a/#', effect: 'deny' }], ['deny subscribe shared: a/# exact']],
  [[{ topic: 'eq a/#' }], ['allow subscribe shared: a/# exact', 'allow receive: a/#']],
  [[{ topic: 'a/${zone}' }], [`allow ${all}: a/\${zone}`]],
  [[{ topic: null, effect: null }], []],
  [[{ topic: 'a/${zone}', effect: 'deny' }], 'not replaced'],
  [[{ topic: 'eq a/${username}', effect: 'deny' }], 'not replaced'],
  [[{ topic: 'eq %u/#', effect: 'deny' }], 'placeholder after eq'],
  [[{ topic: null, effect: 'deny' }], 'topic must be'],
  [[{ topic: 'a', effect: null }], 'effect must be'],
  [[{ topic: 'a', effect: '' }], 'effect must be'],
  [[{ topic: 'a/#/b', effect: 'deny' }], 'topic must be'],
  [[{ topic: '$share/g/a' }], 'topic must be'],
  [[{ topic: 'a', effect: 0 }], 'effect must be'],
  [[{ topic: 'a', actions: null }], 'actions must'],
  [[{ topic: 'a', actions: ['publish', 'read'] }], 'actions must'],
  [[{ topic: 'a', rw: null }], 'rw must'],
  [[{ topic: 'a', rw: 11 }], 'rw must'],
  [Array.from({ length: maxRuleRows + 1 }, () => ({ topic: 'a' })), 'more than'],
])('rules %#', (rows, expected) => {
  const wanted: unknown = typeof expected === 'string' ? expect.stringContaining(expected) : expected
  expect(textsOf(rulesOf(resultOf(...rows)))).toEqual(wanted)
})

test.each([
  [1, true],
  ['2', true],
  [true, true],
  ['0', false],
  [null, false],
])('the queries of mosquitto-go-auth with the superuser result %o', async (count, isSuperuser) => {
  const topics: Record<number, unknown[]> = { 1: ['in/#', null], 2: ['out/%c', 'a#'], 4: ['in/#', '$share/g/jobs/+'] }
  const rules = await goAuthRules({
    superuser: () => Promise.resolve(resultOf({ count })),
    acl: (access) => Promise.resolve(resultOf(...topics[access]!.map((topic) => ({ topic })))),
  })
  expect(textsOf(rules)).toEqual(
    isSuperuser
      ? [`allow ${all}: # $queue/# $stream/# $amqp/#`, expect.stringContaining('$SYS/#')]
      : [
          'allow receive: in/#',
          'allow publish retain will: out/%c',
          'allow subscribe: in/#',
          'allow subscribe shared: jobs/+',
        ],
  )
})
