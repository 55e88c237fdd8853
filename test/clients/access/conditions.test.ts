import { BlockList } from 'node:net'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Topic } from '../../../src/base/message/topic.ts'
import { compileConditions, parseAddress } from '../../../src/clients/access/rules/conditions.ts'
import { Permissions } from '../../../src/clients/access/rules/permissions.ts'
import { compileRules, type Rule, type Who } from '../../../src/clients/access/rules/rules.ts'

const topic = new Topic('a', Buffer.from('a'))
const rule = (effect: Rule['effect'], who: Who): Rule => ({
  effect,
  who,
  actions: ['publish', 'receive'],
  topics: ['a'],
})
const permissionsOf = (...rules: Rule[]): Permissions => new Permissions([compileRules(rules)])
const plant = { address: ['10.0.0.0/8'] }

test.for<[Who, user: string | undefined, clientId: string, remote: string, matches: boolean]>([
  [plant, undefined, 'c', '10.255.0.1:1', true],
  [plant, 'ann', 'c', '11.0.0.0:1', false],
  [plant, 'ann', 'c', '::ffff:10.0.0.1:1', true],
  [plant, 'ann', 'c', '::10.0.0.1:1', false],
  [{ address: ['::ffff:10.0.0.0/104'] }, 'ann', 'c', '10.0.0.1:1', true],
  [{ address: ['::/0'] }, 'ann', 'c', '10.0.0.1:1', false],
  [{ address: ['0.0.0.0/0'] }, 'ann', 'c', '2001:db8::1:1', false],
  [{ address: ['192.0.2.1', 'fe80::/10'] }, 'ann', 'c', 'fe80::1%eth0:1', true],
  [{ userPattern: 'n$' }, 'ann', 'c', '', true],
  [{ userPattern: '^n' }, 'ann', 'c', '', false],
  [{ userPattern: '^ann$' }, 'x\nann', 'c', '', false],
  [{ userPattern: '.*' }, undefined, 'c', '', false],
  [{ clientIdPattern: 'ane' }, undefined, 'panel', '', true],
  [{ users: ['ann'], clientIdPattern: '^p$', ...plant }, 'ann', 'p', '10.0.0.1:1', true],
  [{ users: ['ann'], clientIdPattern: '^p$', ...plant }, 'bob', 'p', '10.0.0.1:1', false],
  [{ users: ['ann'], clientIdPattern: '^p$', ...plant }, 'ann', 'q', '10.0.0.1:1', false],
  [{ users: ['ann'], clientIdPattern: '^p$', ...plant }, 'ann', 'p', '11.0.0.1:1', false],
  [{ users: ['ann'], clientIds: ['p'], ...plant }, 'bob', 'p', '10.0.0.1:1', true],
])('%j for user %s with ID %s at %s matches: %s', ([who, user, clientId, remote, matches]) => {
  const may = (all: Permissions): boolean =>
    all
      .for(user === undefined ? user : { user }, clientId)
      .from(remote)
      .publishes(topic)
  expect(may(permissionsOf(rule('allow', who)))).toBe(matches)
  expect(may(permissionsOf(rule('allow', { everybody: true }), rule('deny', who)))).toBe(!matches)
})

test('ranges contain the same addresses as those of Node.js', async () => {
  await fc.assert(
    fc.property(
      fc.boolean(),
      fc.bigInt(0n, 2n ** 128n - 1n),
      fc.nat(128),
      fc.nat(127),
      (isV4, value, length, flipped) => {
        const [width, family] = isV4 ? [32, 'ipv4' as const] : [128, 'ipv6' as const]
        const textOf = (number: bigint): string => {
          const hex = (number | (1n << 127n)).toString(16)
          return isV4 ? Buffer.from(hex.slice(-8), 'hex').join('.') : hex.match(/.{4}/g)!.join(':')
        }
        const [base, bits, other] = [
          textOf(value),
          length % (width + 1),
          textOf(value ^ (1n << BigInt(flipped % width))),
        ]
        const model = new BlockList()
        model.addSubnet(base, bits, family)
        const contains = compileConditions({ address: [`${base}/${bits}`] }, true)
        expect(contains({ user: '', groups: [], clientId: '', address: parseAddress(other) })).toBe(
          model.check(other, family),
        )
      },
    ),
  )
})

test.for([
  ['allows', [rule('allow', plant)]],
  ['denies', [rule('allow', { everybody: true }), rule('deny', plant)]],
] as const)('without an address, a rule that %s gives no access, but an offline session queues', ([, rules]) => {
  const connected = permissionsOf(...rules)
    .for(undefined, 'c')
    .from('unknown:0')
  expect([connected.publishes(topic), connected.receives(topic)]).toEqual([false, false])
  const offline = connected.offline(undefined)
  expect([offline.publishes(topic), offline.receives(topic)]).toEqual([false, true])
})

test('an offline session does not queue what is denied at its last address, or at all addresses', () => {
  const client = permissionsOf(rule('allow', plant)).for(undefined, 'c')
  expect(client.offline(client.from('11.0.0.1:1')).receives(topic)).toBe(false)
  const denied = permissionsOf(rule('allow', plant), rule('deny', { clientIds: ['c'] })).for(undefined, 'c')
  expect(denied.offline(undefined).receives(topic)).toBe(false)
})

test('a pattern allows nothing by an ID that other users may share', () => {
  const all = permissionsOf(rule('allow', { clientIdPattern: '.*' }))
  expect(all.for({ user: 'ann' }, 'c', true).publishes(topic)).toBe(false)
})

test('without address rules, a connection needs no permissions of its own', () => {
  const client = permissionsOf(rule('allow', { userPattern: 'a' })).for({ user: 'ann' }, 'c')
  expect(client.from('10.0.0.1:1')).toBe(client)
  expect(client.offline(client)).toBe(client)
})
