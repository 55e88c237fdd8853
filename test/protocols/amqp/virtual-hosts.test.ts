import { expect, test } from 'vitest'
import { isTenantName } from '../../../src/base/message/tenant-name.ts'
import { tenantsSchema } from '../../../src/node/config/tenants.ts'
import { tenantNameFor } from '../../../src/clients/limits/virtual-hosts.ts'
import { methods } from '../../../src/protocols/amqp/wire/methods.ts'
import { protocolHeader } from '../../../src/protocols/amqp/wire/frames.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { startStomp, stompOf, StompTestClient } from '../stomp/support/client.ts'
import { Topology } from './support/bindings.ts'
import { amqpOf, connectTo, startAmqp } from './support/client.ts'

const tenants = tenantsSchema.parse({ shop: { virtualHost: '/shop' } })
const names = ['/', '/shop', 'shop', '//shop', '/Shop', 'a b', 'a/b', 'a-b', '#', '店', 'x'.repeat(255), '__proto__']

test.each([{}, { tenants }])('without log-ins, each virtual host has its own queues and exchanges (%#)', (options) => {
  const { connect } = startAmqp(options)
  const hosts = names.map((virtualHost) => new Topology(connect({ virtualHost }).channel()))
  for (const [at, host] of hosts.entries()) {
    expect(host.hasExchange('x')).toBe(false)
    host.exchange('x').queue('q').bind('q', 'x').publish('x', '', names[at])
  }
  expect(hosts.map((host) => host.take('q'))).toEqual(names.map((name) => [name]))
})

test('the tenant of an unlisted virtual host has a valid name, which stored data relies on', () => {
  expect(names.map(tenantNameFor).filter((name) => !isTenantName(name))).toEqual([])
  expect(['shop', '/shop'].map(tenantNameFor)).toEqual(['shop', 'shop-u3la28kc1g'])
})

test('a virtual host is the same on each node and after a restart', () => {
  const cluster = new TestCluster(['a', 'b'], { withBroker: amqpOf })
  const on = (node: string): Topology => new Topology(connectTo(cluster, node, { virtualHost: '/shop' }).channel())
  on('a').exchange('x').queue('q').bind('q', 'x', 'k').publish('x', 'k', 'before')
  cluster.crash('a', 'power')
  cluster.restart('a')
  cluster.run(5000)
  on('b').publish('x', 'k', 'after')
  expect(on('a').take('q')).toEqual(['before', 'after'])
})

test('new virtual hosts stay within the total limits and those of "*"', () => {
  const options = { limits: { clientQueues: 3 }, tenants: tenantsSchema.parse({ '*': { connections: 1 } }) }
  const { connect, server } = startAmqp(options)
  server.broker.parts.connectionShares.limits.maxConnections = 4
  const declare = (virtualHost: string): Topology => new Topology(connect({ virtualHost }).channel()).queue('q')
  for (const name of ['/a', '/b', '/c']) declare(name)
  expect(() => declare('/a')).toThrow(/^530 .*is limited to 1 connections/)
  expect(() => declare('/d')).toThrow(/clientQueues/)
  expect(() => declare('/e')).toThrow(/^530 .*maxConnections/)
})

test('a client that never names its virtual host is closed', () => {
  const { dial, server } = startAmqp()
  const client = dial()
  client.write(protocolHeader)
  client.control.send(methods.connectionStartOk, { mechanism: 'PLAIN', response: Buffer.from('\0guest\0guest') })
  client.control.send(methods.connectionTuneOk, { heartbeat: 0 })
  server.advance(server.broker.parts.limits.connectSeconds * 1000 + 2000)
  expect(client.closed).toBe(true)
})

test('the hook authenticate counts as a log-in', () => {
  const { connect } = startAmqp({ tenants, hooks: { authenticate: () => true } })
  expect(() => connect({ virtualHost: '/shop' })).toThrow(/^530 NOT_ALLOWED - vhost \/shop not found: use '\/'/)
})

test('the host of a STOMP client selects only a listed virtual host', () => {
  const { connect, server } = startAmqp({ tenants })
  const hosts = ['/', 'localhost', '/other', '/shop']
  const readers = hosts.map((virtualHost) => new Topology(connect({ virtualHost }).channel()).queue('q'))
  for (const host of hosts)
    new StompTestClient(stompOf(server.broker), () => server.runTurns())
      .open({ host })
      .call('SEND', { destination: '/queue/q' }, host)
  expect(readers.map((reader) => reader.take('q'))).toEqual([['/', 'localhost', '/other'], [], [], ['/shop']])
})

test('new log-ins disconnect an anonymous client of a tenant, also with allowAnonymous', () => {
  const { dial, server } = startStomp({ tenants })
  const clients = ['/', '/shop'].map((host) => dial({ allowAnonymous: true }).open({ host }))
  const chain = { authenticate: () => expect.unreachable() }
  server.broker.parts.access.logIns = { chain, scram: undefined, separate: false }
  server.broker.reviewLogIns(() => undefined)()
  expect(clients.map(({ connection }) => connection.state)).toEqual(['connected', 'closed'])
})

test.each([
  [{ a: { virtualHost: '/' } }, 'other than "/"'],
  [{ a: { virtualHost: 'é'.repeat(128) } }, '255 bytes'],
  [{ a: { virtualHost: '/x' }, b: { virtualHost: '/x' } }, 'of the tenant "a"'],
  [{ a: { virtualHost: 'b' }, b: {} }, 'of the tenant "b"'],
  [{ '*': { virtualHost: '/x' } }, 'a named tenant'],
])('the configuration refuses a wrong virtual host (%#)', (given, message) => {
  expect(tenantsSchema.safeParse(given).error?.issues[0]?.message).toContain(message)
})
