import { expect, test } from 'vitest'
import { transactionAlarms } from '../../src/admin/alarms/transactions.ts'
import { api } from '../../src/admin/api/index.ts'
import { streamDefaults } from '../../src/destinations/definition.ts'
import { ErrorCode } from '../../src/protocols/kafka/wire/errors.ts'
import { godwit } from '../cli/godwit.ts'
import { Producer, TransactionCluster } from '../protocols/kafka/transactions/kit.ts'
import { alarmsAt, patient, useClock } from './alarms/kit.ts'
import { nodeWithTransaction } from './open-transaction.ts'
import { SimOperator } from './sim-operator.ts'

const { list, abort } = api.kafkaTransactions

/** Node a coordinates and has `s`, node c has `t`, and the operator asks node b. */
function start() {
  const operator = new SimOperator('b', () => new TransactionCluster(['a', 'b', 'c'], { logIns: true }))
  return { operator, cluster: operator.cluster as TransactionCluster }
}

function alarmsOn(cluster: TransactionCluster, node: string) {
  const { destinations, parts } = cluster.machine(node).broker
  return Array.from(transactionAlarms(destinations, parts.clock.wall()), ({ names }) => names)
}

test('any node lists the transactions, and aborts only that of the named user', async () => {
  const { operator, cluster } = start()
  const [ann, bob] = [new Producer(cluster, 'ann').write('ann'), new Producer(cluster, 'bob').write('bob', ['t'])]
  const first = await operator.call(list, { limit: 1 })
  expect(first).toMatchObject({
    total: 2,
    items: [
      { id: 'id', user: 'ann', state: 'open', timeoutMs: 600_000, partitions: ['$stream/s', '$stream/t'], node: 'a' },
    ],
  })
  for (const query of [{ cursor: first.next }, { user: 'bob' }])
    expect((await operator.call(list, query)).items).toMatchObject([{ user: 'bob' }])

  await expect(operator.change(abort, { id: 'id' })).rejects.toThrow('no open transaction "id" of anonymous clients')
  await operator.change(abort, { id: 'id', user: 'ann' })
  cluster.powerCycle('a')
  expect([ann.end(true), bob.end(true)]).toEqual([ErrorCode.producerFenced, ErrorCode.none])
  expect(cluster.committed()).toEqual(['bob'])
  expect((await operator.call(list, {})).items).toEqual([])
})

test('a transaction of a tenant is selected by that tenant', async () => {
  const { operator, cluster } = start()
  cluster.machine('a').broker.destinations.declare('$stream/s@north', streamDefaults, 'api')
  new Producer(cluster, 'ann').write('ann', ['s'])
  new Producer(cluster, 'ann@north').write('north', ['s'])
  const { items } = await operator.call(list, { tenant: 'north' })
  expect(items).toMatchObject([{ tenant: 'north', partitions: ['$stream/s@north'] }])
  const { id, user, tenant } = items[0]!
  await expect(operator.change(abort, { id, user, tenant: 'south' })).rejects.toMatchObject({ status: 404 })
  await operator.change(abort, { id, user, tenant })
  expect([cluster.committed(['s@north']), cluster.committed(['s'])]).toEqual([[], ['open']])
})

test('a commit that waits for a node is listed, and cannot be aborted', async () => {
  const { operator, cluster } = start()
  const producer = new Producer(cluster, 'ann').write('one')
  cluster.crash('c')
  expect(producer.end(true)).toBe(ErrorCode.none)
  cluster.run(3000)
  expect((await operator.call(list, {})).items).toMatchObject([{ state: 'committing' }])
  await expect(operator.change(abort, { id: 'id', user: 'ann' })).rejects.toMatchObject({ status: 409 })
  cluster.restart('c')
  cluster.run(10_000)
  expect(cluster.committed()).toEqual(['one', 'one'])
})

test('without the coordinator, the alarm names a transaction that has records, and its abort is not confirmed', async () => {
  const { operator, cluster } = start()
  new Producer(cluster, 'ann').write('one')
  expect(new Producer(cluster, 'bob').write('', []).add('t')).toEqual([ErrorCode.none])
  cluster.crash('a')
  cluster.run(25_000)
  expect(alarmsOn(cluster, 'c')).toEqual([])
  cluster.run(6000)
  expect(alarmsOn(cluster, 'c')).toEqual([{ transaction: 'id', user: 'ann', source: '$stream/t' }])
  expect(await operator.call(list, {})).toMatchObject({ items: [], unreachable: ['a'] })
  await expect(operator.change(abort, { id: 'id', user: 'ann' })).rejects.toMatchObject({ status: 504 })
})

test('the commands list and abort the transaction of an alarm, and print its id as text', async () => {
  const pass = useClock()
  const id = 'copy/\x1b[2J'
  const { broker, data } = await nodeWithTransaction(id)
  const run = (...args: string[]) => godwit(['streams', ...args, '--data', data])
  pass(31)
  expect(await alarmsAt(broker)).toMatchObject([{ alarm: 'transaction-open', names: { transaction: id } }])
  const listed = await run('transactions')
  expect(listed.out).toMatch(/^copy\/.*\topen\t.*\t900s\ts\t/m)
  expect((await run('abort', id)).err).toContain('confirm with --yes')
  expect((await run('abort', id, '--yes', '--user', 'ann', '--tenant', 'north')).err).toContain(
    'of user "ann" of tenant "north"',
  )
  const aborted = await run('abort', id, '--yes')
  expect([aborted.code, aborted.err]).toEqual([0, expect.stringContaining('was aborted')])
  expect(listed.out + aborted.err).not.toContain('\x1b')
  await expect.poll(() => alarmsAt(broker), patient).toEqual([])
})
