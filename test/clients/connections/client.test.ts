import { expect, test } from 'vitest'
import { Reason } from '../../../src/base/message/reason.ts'
import { BatchClient } from '../../support/batch-client.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { InProcessBroker } from '../../support/in-process-broker.ts'
import { schemes, Site, topicsOf } from '../../broker/publish/admission/site.ts'

const { success, noMatchingSubscribers, notAuthorized } = Reason

async function logIn(site: Site, password?: Uint8Array): Promise<BatchClient> {
  const peer = new BatchClient(site.broker.node.broker, 'eve', password ?? (await site.logIn('eve')).password)
  await expect.poll(() => peer.state === 'connecting').toBe(false)
  return peer
}

test.each(schemes)('a client has the current permissions of its user, with %s', async (scheme) => {
  const site = await new Site(scheme).start()
  const door = await site.connect('door')
  await door.subscribe('door/#')
  const peer = (await logIn(site)).send(
    'door/1',
    'window',
    '$SYS/a',
    '$tx/1/door/2',
    '$tx/1/$commit',
    '$delayed/9/door/3',
  )
  await expect.poll(() => peer.receipts).toEqual([success, notAuthorized, notAuthorized, success, success, success])
  await site.revoke()
  peer.send('door/1')
  await expect.poll(() => peer.receipts[6]).toBe(notAuthorized)
  await site.clock.advance('11s')
  expect(await topicsOf(door)).toEqual(['door/1', 'door/2'])
})

test('a client needs the password, and is closed when its user is removed', async () => {
  const site = await new Site('rules').start()
  const peer = await logIn(site)
  expect([peer.state, (await logIn(site, Buffer.from('wrong'))).closedWith]).toEqual([
    'connected',
    Reason.badUserNameOrPassword,
  ])
  await site.writeUsers(['door'])
  await site.reload()
  await expect.poll(() => peer.closedWith).toBe(notAuthorized)
  expect(() => peer.broker.publishing.publish(peer, peer.message('door/1'), 0)).toThrow('a connected client')
})

test('a client is closed when another node reports the end of its account', async () => {
  const peer = await logIn(await new Site('rules').start())
  peer.broker.parts.accounts.remove('eve')
  await expect.poll(() => peer.closedWith).toBe(notAuthorized)
})

test('a ban closes a client, and refuses its next log-in', () => {
  const server = new InProcessBroker()
  const peer = new BatchClient(server.broker)
  server.broker.bans.add({ client: 'batch', reason: 'test', createdMs: 0 })
  server.runTurns()
  expect([peer.closedWith, new BatchClient(server.broker).closedWith]).toEqual([
    Reason.administrativeAction,
    Reason.banned,
  ])
  expect(server.broker.connections).toBe(0)
})

test.each([
  ['slow', 3, noMatchingSubscribers],
  ['refuse', 4, Reason.quotaExceeded],
] as const)('a peer has a rate, with `over: %s`', (over, atOnce, last) => {
  const server = new InProcessBroker({ rates: { client: { messages: { perSecond: 1, burst: 2 } }, user: {}, over } })
  const peer = new BatchClient(server.broker).send('a', 'a', 'a', 'a')
  expect(peer.receipts).toHaveLength(atOnce)
  server.advance(3000)
  expect(peer.receipts).toEqual([noMatchingSubscribers, noMatchingSubscribers, last, last])
  server.broker.checkInvariants()
})

test('the memory guard closes a client that holds much, and refuses new ones', () => {
  const gauge = { read: () => ({ residentBytes: 1e9, usefulBytes: 1e9, heapShare: 0 }), collect() {} }
  const server = new InProcessBroker({ memory: { gauge, limitBytes: 1e9 } })
  const peer = new BatchClient(server.broker)
  peer.heldBytes = 1e6
  server.advance(100)
  expect([peer.closedWith, new BatchClient(server.broker).closedWith]).toEqual([
    Reason.quotaExceeded,
    Reason.serverBusy,
  ])
})

test('peers stay in their tenant, count towards its connections, and take over no client', () => {
  const cluster = new TestCluster(['a'], { logIns: true, stores: 'memory' })
  const { broker } = cluster.machine('a')
  const connect = (user: string, id?: string): BatchClient => {
    const peer = new BatchClient(broker, user, undefined, id)
    cluster.until(() => peer.state !== 'connecting')
    return peer
  }
  const clients = ['ann@north', 'ann@south', 'ann'].map((username) => cluster.client('a', 'batch', { username }))
  for (const client of clients) cluster.subscribe(client, '#')
  const north = broker.tenants.get('north')
  north.limits = { ...north.limits, connections: 2 }
  broker.parts.limits.sharePercent = 100
  const peer = connect('ann@north').send('a', '$tenant/south/a')
  cluster.run(100)
  expect(peer.receipts).toEqual([success, notAuthorized])
  expect(clients.map(({ received }) => received.map(({ topic }) => topic))).toEqual([['a'], [], []])
  for (const name of ['a', '$tenant/south/a'])
    expect(() => broker.publishing.publish(peer, peer.message(name), 2)).toThrow('in its tenant')
  expect(connect('ann', '\u0001t/north\u0001x').closedWith).toBe(Reason.clientIdNotValid)
  expect(connect('ann@north').closedWith).toBe(Reason.quotaExceeded)
  peer.destroy()
  expect([north.connections, north.sessions]).toEqual([1, 1])
})

test('a receipt waits for the other node, and later ones do not overtake it', () => {
  const cluster = new TestCluster(['a', 'b'])
  cluster.persistentSubscriber('b', 's', 'there').disconnect()
  cluster.run(100)
  cluster.cut('a', 'b')
  const peer = new BatchClient(cluster.machine('a').broker).send('nowhere', 'there', '$SYS/a', 'nowhere')
  cluster.run(200)
  expect(peer.receipts).toEqual([noMatchingSubscribers])
  cluster.heal()
  cluster.until(() => peer.receipts.length > 1)
  expect(peer.receipts).toEqual([noMatchingSubscribers, success, notAuthorized, noMatchingSubscribers])
  for (const node of ['a', 'b']) cluster.crash(node, 'power')
  for (const node of ['a', 'b']) cluster.restart(node)
  cluster.run(5000)
  const subscriber = cluster.client('b', 's', { clean: false, expirySeconds: 10_000 })
  cluster.run(100)
  expect(subscriber.received.map(({ topic }) => topic)).toEqual(['there'])
})
