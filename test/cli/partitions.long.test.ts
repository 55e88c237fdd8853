// @run full
import { expect, test } from 'vitest'
import type { TestBroker } from '../support/broker.ts'
import { Cluster } from '../support/cluster.ts'
import { lastColumn, publish, shell } from './destinations.ts'
import { godwit } from './godwit.ts'

test('commands cover the partitions on all nodes', { tags: ['full'], timeout: 120_000 }, async () => {
  const cluster = await Cluster.start(['a', 'b'])
  const run = shell((args) => godwit([...args, '--data', cluster.node('a').data]))
  const broker = { port: cluster.node('b').ports.client } as TestBroker
  await run('streams add log --filter a/# --filter b/# --partitions 4')
  await run('queues add jobs --filter a/# --partitions 2')
  expect(await run('streams add log --partitions 2', 5)).toContain('cannot be reduced')
  expect(await run('cluster rebalance')).toContain('balanced')
  for (const key of '123456') await publish(broker, `a/${key}`, key)
  expect(await run('streams ls --no-headers')).toMatch(/^log\t\["a\/#","b\/#"\]\t6\t.*\ta,b\t0\n$/)
  expect((await run('streams show log')).match(/^\d\t[ab]\t/gm)).toHaveLength(4)
  expect(await run('subs match b/1')).toContain('$stream/log')
  expect(lastColumn(await run('streams peek log --payload'))).toBe('PAYLOAD,1,2,3,4,5,6')
  expect(lastColumn(await run('streams peek log --payload --last 2'))).toBe('PAYLOAD,5,6')
  expect(await run('streams reset log g --to 1', 5)).toContain('--partition')
  expect(await run('streams reset log g --to earliest')).toContain('in 4 partitions, with a lag of 6')
  expect(await run('streams reset log g --to 0 --partition 3')).toContain('at offset 0')
  expect(await run('streams offsets log')).toContain('g\t-\t6\t0\t0\tall')
  expect(await run('metrics')).toMatch(/godwit_group_lag_messages.*partition=\d/)
  await run('streams rm log --group g --yes')
  expect(await run('streams offsets log --no-headers')).toBe('')
  expect(await run('queues purge jobs --yes')).toContain('6 messages')
  expect(await run('streams rm log --yes')).toContain('with 6 messages')
  expect(await run('streams ls --no-headers')).toBe('')
})
