import { expect, test } from 'vitest'
import type { TestBroker } from '../support/broker.ts'
import { Cluster } from '../support/cluster.ts'
import { godwit } from './godwit.ts'
import { lastColumn, patient, publish, received, shell, subscriber } from './destinations.ts'

test('each node of a cluster answers for all queues and streams', { timeout: 600_000 }, async () => {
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
  expect(await b('cluster leave', 2)).toContain('$queue/jobs: stored on this node')

  await a('queues add jobs --node c')
  await expect.poll(() => a('queues ls'), { ...patient, interval: 500 }).toMatch(/moved\tapi\tb\n.*active\tapi\tc\n/)
  await publish(at('a'), 'job/1', 'z')
  expect(lastColumn(await a('queues peek jobs --payload --node b'))).toBe('PAYLOAD,x,y')
  expect(await a('queues rm jobs --yes')).toContain('with 3 messages')
  expect(await b('queues ls --no-headers')).toBe('')

  expect(await c('cluster drain', 1)).toContain('stays in the cluster without clients, because it stores $stream/log')
  await publish(at('a'), 'job/1', 'after the drain')
  expect(await a('streams rm log --yes')).toContain('with 4 messages')
  expect(await c('cluster drain')).toContain('has left the cluster')
})
