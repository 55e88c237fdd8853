import { expect, test } from 'vitest'
import { sessionKey } from '../../src/sessions/client-key.ts'
import { TestCluster } from './support/test-cluster.ts'
import type { TestClient } from './support/client.ts'

// Messages of a tenant reach its clients on all nodes, and no others.

const users = ['ann@north', 'ann@south', 'ann']
const persistent = { clean: false, expirySeconds: 10_000 }

/** The messages received since the last call, as topic=text. */
function heard(client: TestClient): string[] {
  return client.received.splice(0).map(({ topic, text }) => `${topic}=${text}`)
}

for (const stores of ['disk', 'memory'] as const)
  test(`tenants have separate live, shared, retained and queued messages and wills, also after a handover: ${stores}`, () => {
    const cluster = new TestCluster(['a', 'b'], { logIns: true, stores })
    const keyOf = (user: string) => sessionKey(user.split('@')[1], undefined, 's')
    const each = (node: string, id: string, more = {}) =>
      users.map((username) => cluster.client(node, id, { username, ...more }))
    const publishers = each('a', 'p')
    const publish = (topic: string, more: { retain?: boolean } = {}) => {
      for (const [at, publisher] of publishers.entries()) {
        const id = publisher.publish(topic, users[at]!, 1, more)
        cluster.until(() => publisher.hasAck(id))
      }
      cluster.run(100)
    }
    const own = (topic: string) => users.map((user) => [`${topic}=${user}`])
    const kept = each('b', 's', persistent)
    for (const client of kept) cluster.subscribe(client, 'plant/#')
    const shared = each('b', 'g')
    for (const client of shared) cluster.subscribe(client, '$share/g/plant/+')

    publish('plant/1')
    expect([kept.map(heard), shared.map(heard)]).toEqual([own('plant/1'), own('plant/1')])

    publish('plant/kept', { retain: true })
    kept.map(heard)
    const late = each('b', 'late')
    for (const client of late) cluster.subscribe(client, '#')
    cluster.run(100)
    expect(late.map(heard)).toEqual(own('plant/kept'))

    for (const client of kept) client.disconnect()
    publish('plant/2')
    const moved = each('a', 's', { ...persistent, will: { topic: 'plant/will', payload: 'gone' } })
    cluster.run(100)
    expect(moved.map(({ present }) => present)).toEqual([true, true, true])
    expect(moved.map(heard)).toEqual(own('plant/2'))
    const [here, there] = [cluster.machine('a').broker, cluster.machine('b').broker]
    for (const user of users) {
      expect(there.sessions.get(keyOf(user))).toBeUndefined()
      expect([...here.sessions.get(keyOf(user))!.subscriptions.keys()]).toHaveLength(1)
    }
    const countsOf = (broker: typeof here, name: string) => {
      const { connections, sessions, subscriptions, topicPrefix: root } = broker.tenants.get(name)
      return [connections, sessions, subscriptions, broker.retained.volume(root.text).messages]
    }
    for (const name of ['north', 'south']) {
      expect(countsOf(here, name)).toEqual([2, 2, 1, 1])
      expect(countsOf(there, name)).toEqual([2, 2, 2, 1])
    }

    late.map(heard)
    moved[0]!.drop()
    cluster.run(100)
    expect(late.map(heard)).toEqual([['plant/will=gone'], [], []])
    cluster.audit()
  })
