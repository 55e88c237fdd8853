import { expect, test } from 'vitest'
import { banKey, type BanTarget } from '../../../src/clients/access/bans/bans.ts'
import { TestCluster } from '../support/test-cluster.ts'
import { coveringPairs } from '../../support/selection.ts'

const targets: BanTarget[] = [{ user: 'eve' }, { client: 'eve' }, { address: '192.0.2.0/24' }]
const all = (name: string) => [`${name} delayed`, `${name} delayed will`, `${name} half`]

function siteOf() {
  const cluster = new TestCluster(['a', 'b'], { joinsAll: true, limits: { transactionSeconds: 3600 } })
  const watcher = cluster.client('a', 'watcher')
  cluster.subscribe(watcher, 'door')
  const connect = (node: string, id: string, more = {}, username = id) =>
    cluster.client(node, id, { username, remote: `${username === 'eve' ? '192.0.2' : '198.51.100'}.1:1`, ...more })
  const on = (node: string, action: (broker: ReturnType<typeof cluster.machine>['broker'], wallMs: number) => void) => {
    const { broker, process } = cluster.machine(node)
    process.enter(() => action(broker, process.wall()))
  }
  return {
    cluster,
    watcher,
    connect,
    on,
    /** Leaves a will, a delayed message and a half message, with `name` in their payloads. */
    leave(this: void, node: string, id: string, name = id, username = id) {
      const will = { topic: 'door', payload: `${name} delayed will`, delaySeconds: 400 }
      const client = connect(node, id, { clean: false, expirySeconds: 3600, will }, username)
      cluster.publish(client, '$delayed/400/door', [`${name} delayed`])
      cluster.publish(client, `$tx/${name}/door`, [`${name} half`])
      return client
    },
    /** Bans on `a`, until it has forgotten the ban. */
    ban(this: void, target: BanTarget, end: 'expires' | 'is removed') {
      cluster.run(10)
      on('a', ({ bans }, createdMs) =>
        bans.add({ ...target, reason: '', createdMs, expiresMs: end === 'expires' ? createdMs + 1000 : undefined }),
      )
      cluster.run(1000)
      if (end === 'is removed') on('a', ({ bans }) => bans.stored.delete(banKey(target)))
      cluster.run(end === 'expires' ? 125_000 : 15_000)
      expect(cluster.machine('a').broker.bans.isEmpty).toBe(true)
    },
    /** Waits until all is due, and commits. @param transactions client id, name and user */
    published(this: void, ...transactions: (readonly [string, string, string?])[]) {
      cluster.run(410_000)
      for (const [id, name, user] of transactions) {
        const client = connect('b', id, {}, user)
        client.publish(`$tx/${name}/$commit`, '', 1)
        cluster.run(1000)
        client.disconnect()
      }
      return watcher.texts.toSorted()
    },
  }
}

test.each(coveringPairs(targets, ['is removed', 'expires'] as const))(
  'a node that is down while the ban of %j begins and %s withdraws what is older',
  { tags: ['slow'] },
  (target, end) => {
    const { cluster, leave, ban, published } = siteOf()
    leave('b', 'eve', 'old').drop()
    leave('b', 'bob')
    cluster.run(100)
    cluster.crash('b')
    ban(target, end)
    cluster.restart('b')
    cluster.run(10_000)
    expect(cluster.machine('b').broker.sessions.get('eve')!.will).toBeUndefined()
    leave('b', 'eve', 'new')
    cluster.crash('b')
    cluster.restart('b')
    expect(published(['eve', 'old'], ['eve', 'new'], ['bob', 'bob'])).toEqual([...all('bob'), ...all('new')])
  },
)

test('an unreachable node keeps what was left after the ban, and disconnects a client whose will it withdraws', () => {
  const { cluster, leave, ban, published } = siteOf()
  const old = leave('b', 'eve', 'old')
  cluster.partition(['a'], ['b'])
  ban({ user: 'eve' }, 'is removed')
  const later = leave('b', 'later', 'new', 'eve')
  cluster.heal()
  cluster.run(30_000)
  expect([old.state, later.state]).toEqual(['closed', 'connected'])
  later.drop()
  expect(published(['eve', 'old'], ['later', 'new', 'eve'])).toEqual(all('new'))
})

test('what is left after a ban remains, although the clock of its node is behind', () => {
  const { cluster, leave, ban, published } = siteOf()
  cluster.machine('b').stepClock(-300_000)
  for (const name of ['old', 'new']) {
    ban({ user: 'eve' }, 'is removed')
    leave('b', 'eve', name).drop()
  }
  expect(published(['eve', 'old'], ['eve', 'new'])).toEqual(all('new'))
})

test('a message without a time is older than the last stop of its node, or as old as its arrival', () => {
  const { cluster, connect, ban, published } = siteOf()
  const leaveUndated = (text: string, topics: string[]): void => {
    const { publishers } = cluster.machine('b').broker.admission
    const remember = publishers.remember.bind(publishers)
    publishers.remember = (client, topic) => ({ ...remember(client, topic), leftMs: undefined })
    const client = connect('b', 'eve')
    for (const topic of topics) cluster.publish(client, topic, [text])
  }
  const { delayed } = cluster.machine('b').broker.parts
  const addMessage = Reflect.get(delayed, 'addMessage') as (...all: unknown[]) => boolean
  Reflect.set(delayed, 'addMessage', (message: unknown, due: number, note: string) =>
    addMessage.call(delayed, message, due, JSON.stringify({ ...JSON.parse(note), leftMs: undefined })),
  )
  leaveUndated('old', ['$delayed/400/door', '$tx/old/door'])
  cluster.crash('b')
  ban({ user: 'eve' }, 'is removed')
  cluster.restart('b')
  cluster.run(10_000)
  leaveUndated('new', ['$delayed/400/door'])
  expect(published(['eve', 'old'])).toEqual(['new'])
})

test.each(['door', '$delayed/100/door'])('a ban of an address withdraws a will to %s after a restart', (topic) => {
  const { cluster, connect, ban, published } = siteOf()
  for (const payload of ['eve', 'bob']) {
    const will = { topic, payload, delaySeconds: topic === 'door' ? 100 : 0 }
    connect('b', payload, { clean: false, expirySeconds: 3600, will }).drop()
  }
  cluster.run(100)
  cluster.crash('b')
  cluster.restart('b')
  cluster.run(10_000)
  ban({ address: '192.0.2.1' }, 'is removed')
  expect(published()).toEqual(['bob'])
})

test('wills and delayed messages keep their address when a drain moves them', () => {
  const { cluster, leave, ban, on, watcher } = siteOf()
  for (const id of ['eve', 'bob']) leave('b', id).drop()
  cluster.run(100)
  on('b', () => void cluster.node('b').drain(100, () => {}))
  cluster.until(() => cluster.machine('a').broker.sessions.get('eve') !== undefined)
  cluster.run(10_000)
  ban({ address: '192.0.2.1' }, 'is removed')
  cluster.run(410_000)
  expect(watcher.texts.toSorted()).toEqual(['bob delayed', 'bob delayed will'])
})
