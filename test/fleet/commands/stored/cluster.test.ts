import { expect, test, vi } from 'vitest'
import type { Command } from '../../../../src/fleet/commands/command.ts'
import { textCodec } from '../../../../src/store/tables/codecs.ts'
import { MiB } from '../../../../src/base/util/units.ts'
import { TestCluster } from '../../../cluster/support/test-cluster.ts'
import { fleet, send, shown, sleeping } from './kit.ts'

const pump = sleeping('pump')

function start(nodes: string[]) {
  const cluster = new TestCluster(nodes, { joinsAll: true })
  cluster.run(3000)
  const on = (node: string) => cluster.machine(node).broker
  const everywhere = (command: Command) => nodes.map((node) => shown(on(node), command).join(', '))
  return { cluster, on, everywhere }
}

test('outcomes of both sides of a partition are merged, and each ending is published once', () => {
  const { cluster, on, everywhere } = start(['a', 'b'])
  const watcher = cluster.client('b', 'watcher', { clean: false, expirySeconds: 1000 })
  cluster.subscribe(watcher, '$events/command/#')
  const command = send(on('a'), fleet(3), { expiresSeconds: 30 })
  cluster.run(200)
  cluster.partition(['a'], ['b'])
  on('a').commands.advance({ command, index: 0 }, 'acknowledged')
  on('b').commands.advance({ command, index: 0 }, 'sent')
  on('b').commands.advance({ command, index: 1 }, 'acknowledged')
  cluster.run(12_000)
  cluster.heal()
  cluster.run(22_000)
  cluster.crash('a')
  cluster.restart('a')
  cluster.run(5000)
  const expected = 'acknowledged - succeeded, acknowledged - succeeded, expired offline failed'
  expect(everywhere(command)).toEqual([expected, expected])
  expect(watcher.received.map(({ topic }) => topic.at(-1)).sort()).toEqual(['0', '1', '2'])
})

test('a reason for waiting lasts only as long as the process of its connection', () => {
  const { cluster, on, everywhere } = start(['a', 'b'])
  const command = send(on('a'), [pump], { expiresSeconds: 1000 })
  on('a').commands.advance({ command, index: 0 }, 'waiting', 'not-subscribed')
  cluster.run(500)
  on('b').commands.advance({ command, index: 0 }, 'waiting')
  expect(everywhere(command)).toEqual(['waiting not-subscribed open', 'waiting not-subscribed open'])
  cluster.crash('a')
  cluster.run(12_000)
  expect(on('b').commands.countsOf(command).reasons).toEqual({ offline: 1 })
  cluster.restart('a')
  cluster.run(5000)
  expect(everywhere(command)).toEqual(['waiting offline open', 'waiting offline open'])
})

test('of two commands with one idempotency key, the later one is cancelled', () => {
  const { cluster, on, everywhere } = start(['a', 'b'])
  const idempotency = { key: 'k', fingerprint: 'f' }
  const both = ['a', 'b'].map((node) => send(on(node), [pump], { idempotency }))
  both.sort((one, other) => (one.id < other.id ? -1 : 1))
  cluster.run(500)
  expect(both.map(everywhere)).toEqual([
    ['waiting offline open', 'waiting offline open'],
    ['cancelled offline failed', 'cancelled offline failed'],
  ])
  expect(send(on('b'), [pump], { idempotency }).id).toBe(both[0]!.id)
  for (const node of ['a', 'b']) expect(on(node).commands.get(both[1]!.id)!.id).toBe(both[0]!.id)
})

test('a forgotten command does not return from a node that was away', () => {
  const { cluster, on, everywhere } = start(['a', 'b'])
  const command = send(on('a'), [pump], { expiresSeconds: 1000 })
  cluster.run(500)
  cluster.crash('b')
  on('a').commands.advance({ command, index: 0 }, 'acknowledged')
  const limit = vi.spyOn(on('a').parts.memory, 'limitBytes', 'get').mockReturnValue(MiB / 16)
  cluster.run(500)
  limit.mockRestore()
  const opened = vi.fn<() => void>()
  on('a').commands.onOpened(opened)
  cluster.restart('b')
  cluster.run(5000)
  expect([everywhere(command), opened.mock.calls.length, on('b').commands.hasOpen]).toEqual([['', ''], 0, false])
  expect(on('b').parts.store.table('commands', textCodec).size).toBe(1)
})

test('the failures of all nodes stop a command, and the stop and its handling outlast a restart', () => {
  const { cluster, on, everywhere } = start(['a', 'b'])
  const command = send(on('a'), fleet(3), { stopAfter: { amount: 2, isPercent: false } })
  const alarmsAfterRestart = (): number[] => {
    cluster.run(3000)
    cluster.crash('a')
    cluster.restart('a')
    cluster.run(5000)
    return ['a', 'b'].map((node) => on(node).commands.stopped.length)
  }
  cluster.run(200)
  for (const [index, node] of ['a', 'b'].entries())
    on(node).commands.advance({ command, index }, 'refused', 'too-large')
  expect(alarmsAfterRestart()).toEqual([1, 1])
  for (const outcomes of everywhere(command)) expect(outcomes).toMatch(/cancelled offline failed$/)
  on('b').commands.cancel(command.id)
  expect(alarmsAfterRestart()).toEqual([0, 0])
})
