import assert from 'node:assert/strict'
import { expect, test } from 'vitest'
import type { Clock } from '../../../src/base/host.ts'
import { Collections } from '../../../src/coordination/collections/collections.ts'
import { ListedUsers } from '../../../src/node/listed-users.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { SeededRandom } from '../../support/random.ts'
import { searchSeeds } from '../../support/search.ts'

interface Value {
  readonly password?: string
  readonly tenant?: string
  readonly groups?: readonly string[]
  readonly expiresMs?: number
  readonly topics?: readonly string[]
}

const yearMs = 365 * 86_400_000
const kinds = ['stored-users', 'stored-rules', 'bans'] as const
type Kind = (typeof kinds)[number]

/** The collections of a node whose clock stands still. */
function replicaOf(skewMs = 0) {
  const collections = new Collections(new MemoryStore(), { now: () => 0, wall: () => 50 * yearMs + skewMs } as Clock)
  const of = (kind: Kind) => collections.of<Value>(kind)
  const rows = () => kinds.flatMap((kind) => [...of(kind).rows].map(([key, row]) => [kind, key, row] as const)).sort()
  const take = (given: ReturnType<typeof rows>) => given.forEach(([kind, key, row]) => of(kind).rows.receive(key, row))
  const [users, rules, bans] = [of('stored-users'), of('stored-rules'), of('bans')]
  const update = (fields: Value, name = 'ann') => users.set(name, { ...users.get(name), ...fields })
  const edit = (from: string, to: string) => {
    rules.set(to, { topics: [to] })
    rules.retire(from, to)
  }
  return { collections, of, users, rules, bans, rows, take, update, edit }
}
type Replica = ReturnType<typeof replicaOf>

function exchange(all: readonly Replica[]): void {
  for (let round = 0; round < 4; round++) for (const from of all) for (const to of all) to.take(from.rows())
  for (const one of all) assert.deepEqual(one.rows(), all[0]!.rows())
}

const ann = { password: 'old', groups: ['admins', 'lamps'] }
const permanent = { tenant: 'north' }
type Change = (replica: Replica) => void
const join: Change = ({ update, users }) => update({ groups: [...users.get('ann')!.groups!, 'staff'] })
const userOf = ({ users }: Replica) => users.get('ann')
const banOf = ({ bans }: Replica) => bans.get('lamp')
const rulesOf = ({ rules }: Replica) => [...rules.keys()]

test.each<[string, Change, Change, (replica: Replica) => unknown, unknown]>([
  ['a deletion and a new group', ({ users }) => users.delete('ann'), join, userOf, undefined],
  [
    'a deletion and a password',
    ({ users }) => users.delete('ann'),
    (b) => b.update({ password: 'x' }),
    userOf,
    undefined,
  ],
  [
    'a password and a new group',
    (a) => a.update({ password: 'new' }),
    join,
    userOf,
    { password: 'new', groups: ['admins', 'lamps', 'staff'] },
  ],
  [
    'a removal from a group and a tenant',
    (a) => a.update({ groups: ['lamps'] }),
    (b) => b.update({ tenant: 'north' }),
    userOf,
    { password: 'old', tenant: 'north', groups: ['lamps'] },
  ],
  [
    'a removal from a group and a new group',
    (a) => a.update({ groups: [] }),
    join,
    userOf,
    { ...ann, groups: ['staff'] },
  ],
  [
    'a new user with the name and a new group of the old one',
    ({ users }) => (users.delete('ann'), users.set('ann', { password: 'new' })),
    join,
    userOf,
    { password: 'new' },
  ],
  [
    'a permanent and a short ban',
    (a) => a.bans.set('lamp', permanent),
    (b) => b.bans.set('lamp', { expiresMs: 2 }),
    banOf,
    permanent,
  ],
  [
    'a new ban and the removal of the old one',
    (a) => a.bans.set('lamp', { expiresMs: 9 }),
    (b) => b.bans.delete('lamp'),
    banOf,
    { expiresMs: 9 },
  ],
  [
    'the deletion of a rule and two changes of it',
    (a) => a.rules.retire('first'),
    ({ edit }) => (edit('first', 'second'), edit('second', 'third')),
    rulesOf,
    [],
  ],
  ['the same change of a rule', (a) => a.edit('first', 'next'), (b) => b.edit('first', 'next'), rulesOf, ['next']],
])('%s are merged, whatever the clocks say', (_what, onA, onB, read, expected) => {
  for (const skewMs of [-yearMs, 0, 1, yearMs])
    for (const isUpgraded of [false, true]) {
      const [a, b] = [replicaOf(), replicaOf(skewMs)]
      const start = [
        ['stored-users', 'ann', ann],
        ['stored-rules', 'first', { topics: ['#'] }],
        ['bans', 'lamp', { expiresMs: 5 }],
      ] as const
      for (const [kind, key, value] of start)
        if (isUpgraded) a.of(kind).rows.receive(key, `00000000010000${JSON.stringify(value)}`)
        else a.of(kind).set(key, value)
      exchange([a, b])
      onA(a)
      onB(b)
      exchange([a, b])
      expect(read(b)).toEqual(expected)
    }
})

test('a change that was derived from an older row does not undo what has arrived since', () => {
  const { users, update } = replicaOf()
  users.set('ann', ann)
  const base = users.rows.get('ann')
  update({ password: 'new' })
  users.set('ann', { ...ann, tenant: 'north' }, base)
  expect(users.get('ann')).toEqual({ ...ann, password: 'new', tenant: 'north' })
  users.delete('ann')
  users.set('ann', ann, base)
  expect(users.has('ann')).toBe(false)
})

test('a ban that a shorter one has replaced does not return after that one has expired', () => {
  const [a, down] = [replicaOf(), replicaOf()]
  a.bans.set('lamp', permanent)
  exchange([a, down])
  a.bans.set('lamp', { expiresMs: 1 })
  a.bans.forget('lamp')
  exchange([a, down])
  expect(banOf(down)).toBeUndefined()
})

test('a node that has forgotten an expired ban does not make another one send it again', () => {
  const [a, b] = [replicaOf(), replicaOf()]
  for (const expiresMs of [1, 2]) a.bans.set('lamp', { expiresMs })
  exchange([a, b])
  const before = b.rows()
  a.bans.forget('lamp')
  b.take(a.rows())
  expect(b.rows()).toEqual(before)
  b.bans.forget('lamp')
  expect(b.rows()).toEqual(a.rows())
})

test('the changes of rows without a history are taken', () => {
  const [a, b] = [replicaOf(), replicaOf(yearMs)]
  a.users.set('ann', ann)
  exchange([a, b])
  const incarnation = a.users.incarnationOf('ann')
  a.update({ password: 'new' })
  join(b)
  exchange([a, b])
  a.users.rows.receive('ann', 'y0000000000000{"password":"third"}')
  expect([userOf(a), a.users.incarnationOf('ann')]).toEqual([{ password: 'third' }, incarnation])
  a.users.rows.receive('ann', 'z0000000000000~')
  expect([userOf(a), a.users.hasEnded('ann', incarnation!)]).toEqual([undefined, true])
})

test.each([
  '',
  '{"a":1}',
  '00000000010000{',
  '00000000010000{"a":[[]]\n,"a":1}',
  '00000000010000~:[[["x"]]]\n',
  '00000000010000~:[[],7]\n',
])('the row %j of another node is refused', (row) =>
  expect(() => replicaOf().users.rows.receive('ann', row)).toThrow('malformed'),
)

searchSeeds('rows give the same values in any order, and no revocation is undone', [25, 5000], (seed) => {
  const random = new SeededRandom(seed)
  const all = [0, 1, 2].map(() => replicaOf(random.pick([-yearMs, 0, 0, 7, yearMs])))
  const sent: ReturnType<Replica['rows']> = []
  /** Passwords, groups, bans and rules are all different, so one that was taken away must never return. */
  const revoked = new Set<unknown>()
  /** What each user was given, and what each rule was changed from. */
  const [givenTo, origins] = [new Map<string, string>(), new Map<string, string>()]
  const [deletedUsers, deletedRules] = [new Set<string>(), new Set<string>()]
  const bans = new Map<number, string>()
  for (let step = 0; step < 60; step++) {
    const node = random.pick(all)
    const [name, text] = [random.pick(['ann', 'bob']), `t${step}`]
    const [user, id] = [node.users.get(name), node.users.incarnationOf(name)]
    const rule = random.pick([text, ...rulesOf(node)])
    const { groups = [] } = user ?? {}
    const actions: (() => unknown)[] = [
      () => node.take(random.pick(all).rows()),
      () => node.take(sent.filter(() => random.once(20))),
      () => (revoked.add(user?.password), node.update({ password: text }, name)),
      () => user && node.update({ tenant: text }, name),
      () => user && node.update({ groups: [...groups, text] }, name),
      () => user && node.update({ groups: [...new Set([...groups, 'shared'])] }, name),
      () => user && (revoked.add(groups[0]), node.update({ groups: groups.slice(1) }, name)),
      () => user && random.once(2) && (deletedUsers.add(id!), node.users.delete(name)),
      () => (node.bans.set(name, { expiresMs: step }), bans.set(step, node.bans.incarnationOf(name)!)),
      () => (revoked.add(node.bans.get(name)?.expiresMs), node.bans.delete(name)),
      () => (rule === text ? node.rules.set(text, { topics: [] }) : (origins.set(text, rule), node.edit(rule, text))),
      () => rule !== text && (deletedRules.add(rule), node.rules.retire(rule)),
    ]
    const before = new Set(node.rows().map(String))
    random.pick(actions)()
    if (node.users.has(name) && !givenTo.has(text)) givenTo.set(text, node.users.incarnationOf(name)!)
    sent.push(...node.rows().filter((row) => !before.has(String(row))))
  }
  const valuesOf = ({ of }: Replica) =>
    kinds.map((kind) =>
      Object.fromEntries([...of(kind).entries()].map(([key, one]) => [key, { ...one, groups: new Set(one.groups) }])),
    )
  exchange(all)
  for (let order = 0; order < 3; order++) {
    const fresh = replicaOf()
    const shuffled = sent.map((row) => [random.below(1e9), row] as const).sort(([a], [b]) => a - b)
    fresh.take(shuffled.map(([, row]) => row))
    assert.deepEqual(valuesOf(fresh), valuesOf(all[0]!))
  }
  const [{ users, rules, bans: merged }] = all as [Replica]
  revoked.delete(undefined)
  revoked.delete('shared')
  for (const [name, { password, groups = [] }] of users.entries()) {
    assert(!deletedUsers.has(users.incarnationOf(name)!), 'a deleted user has returned')
    for (const text of [password!, ...groups]) {
      assert(!revoked.has(text), `${text} has returned`)
      if (text !== 'shared') assert.equal(givenTo.get(text), users.incarnationOf(name), 'it is from another user')
    }
  }
  for (const id of rules.keys())
    for (let from: string | undefined = id; from !== undefined; from = origins.get(from))
      assert(!deletedRules.has(from), `the deleted rule ${from} has returned as ${id}`)
  for (const [name, { expiresMs }] of merged.entries()) {
    assert(!revoked.has(expiresMs), 'a removed ban has returned')
    assert.equal(merged.incarnationOf(name), bans.get(expiresMs!))
  }
})

test('an initial value undoes no change and no deletion of another node', () => {
  const [a, b] = [replicaOf(), replicaOf(yearMs)]
  for (const name of ['ann', 'bob']) a.users.setInitial(name, { password: 'first' })
  a.update({ password: 'changed' })
  a.users.delete('bob')
  a.users.set('eve', { password: 'added' })
  for (const name of ['ann', 'bob', 'eve']) b.users.setInitial(name, { password: 'initial' })
  exchange([a, b])
  expect(Object.fromEntries(b.users.entries())).toEqual({ ann: { password: 'changed' }, eve: { password: 'added' } })
})

test('an empty value is not written', () => {
  const { users } = replicaOf()
  expect(() => users.set('ann', {})).toThrow('is empty')
  expect(() => users.setInitial('ann', {})).toThrow('is empty')
  expect(users.size).toBe(0)
})

test('another node accepts the row of a listed name that has used a certificate', () => {
  const [a, b] = [replicaOf().collections, replicaOf().collections]
  new ListedUsers(a.of('stored-users'), a.of('listed-names')).remember('lamp')
  for (const [key, row] of a.of('listed-names').rows) b.of('listed-names').rows.receive(key, row)
  expect([...b.of('listed-names').keys()]).toEqual(['lamp'])
})

test('an incarnation has ended after a deletion, a replacement or a lost conflict, and not while its value is current', () => {
  const [one, other] = [replicaOf(), replicaOf(1000)]
  const created = (name: string): string => (one.users.set(name, ann), one.users.incarnationOf(name)!)
  const names = ['kept', 'changed', 'deleted', 'reused', 'rival']
  const incarnations = names.map(created)
  one.update({ password: 'new' }, 'changed')
  one.users.delete('deleted')
  one.users.delete('reused')
  created('reused')
  other.users.set('rival', ann)
  exchange([one, other])
  expect(names.filter((name, at) => one.users.hasEnded(name, incarnations[at]!))).toEqual(names.slice(2))
})
