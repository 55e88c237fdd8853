// @run full
import { expect, test } from 'vitest'
import type { TestBroker } from '../support/broker.ts'
import { Cluster } from '../support/cluster.ts'
import { godwit } from './godwit.ts'
import { lastColumn, patient, publish, received, shell, subscriber } from './destinations.ts'

test('each node of a cluster answers for all queues and streams', { tags: ['full'], timeout: 600_000 }, async () => {
  const cluster = await Cluster.start(['a', 'b', 'c'])
  const on = (node: string) => shell((args) => godwit([...args, '--data', cluster.node(node).data]))
  const at = (node: string) => ({ port: cluster.node(node).ports.client }) as TestBroker
  const [a, b, c] = [on('a'), on('b'), on('c')]
  await a('queues add jobs --filter job/# --node b')
  await b('streams add log --filter job/# --node c')
  await c('queues add anywhere')
  await cluster.untilConsistent()
  await a('queues rm anywhere --yes')
  expect(await a('queues add jobs --node z', 4)).toContain('no node is named "z"')
  await publish(at('a'), 'job/1', 'x', 'y')
  expect(lastColumn(await c('queues peek jobs --payload'))).toBe('PAYLOAD,x,y')
  expect(await a('streams reset log g --to earliest')).toContain('lag of 2 messages')
  const lamp = await subscriber(at('b'), 'lamp', 'job/#')
  expect(await a('streams replay log lamp --since earliest')).toContain('2 messages')
  expect(await received(lamp)).toBe('x')

  await a('queues add jobs --node c')
  await expect.poll(() => a('queues ls --no-headers'), { ...patient, interval: 500 }).toMatch(/^.*active\tapi\tc\t0\n$/)
  await cluster.untilConsistent()
  await publish(at('a'), 'job/1', 'z')
  expect(lastColumn(await a('queues peek jobs --payload'))).toBe('PAYLOAD,x,y,z')
  expect(await a('queues rm jobs --yes')).toContain('with 3 messages')
  expect(await b('queues ls --no-headers')).toBe('')

  expect(await c('cluster leave')).toContain('has left the cluster')
  await publish(at('a'), 'job/1', 'after the drain')
  await expect.poll(() => a('streams offsets log --json'), patient).toContain('"lag":4')
  await expect.poll(() => a('streams rm log --yes').catch(String), patient).toContain('with 4 messages')
})
