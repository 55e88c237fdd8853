import { expect, test } from 'vitest'
import { Mesh, type MeshNode } from './mesh.ts'
import { bySize } from '../../support/size.ts'

// Measures large clusters in simulated time, so the results are exact. TEST_SHOW=1 prints them.

function show(what: string, figure: string): void {
  if (process.env.TEST_SHOW) process.stdout.write(`  ${what}: ${figure}\n`)
}

/** 100 nodes get a thousand new filters per second. @returns the delays until all other nodes have each of them, sorted */
function visible(loss: number): number[] {
  const mesh = new Mesh(1).start(100)
  mesh.listens = false
  for (const { gossip } of mesh.nodes) for (let key = 0; key < 100; key++) gossip.own.set(`fstanding/${key}`, 1)
  expect(mesh.until(() => mesh.equal, 10_000)).toBeLessThan(10_000)
  const filters = bySize(500, 2000)
  const begunMs: number[] = []
  const missing: number[] = []
  const tookMs: number[] = []
  for (const node of mesh.nodes)
    node.onChange = (_owner, key) => {
      const number = Number(key.slice('fnew/'.length))
      if (--missing[number]! === 0) tookMs.push(mesh.agenda.nowMs - begunMs[number]!)
    }
  mesh.loss = loss
  for (let number = 0; number < filters; number++) {
    begunMs[number] = mesh.agenda.nowMs
    missing[number] = 99
    mesh.random.pick(mesh.nodes).gossip.own.set(`fnew/${number}`, 1)
    mesh.run(1)
  }
  mesh.run(5000)
  expect(tookMs).toHaveLength(filters)
  return tookMs.sort((a, b) => a - b)
}

for (const [what, loss, mostMs] of [
  ['links hold', 0, 200],
  // The nodes need half a second to notice a broken link and to connect again.
  ['one frame in 10,000 is the last of its link', 0.0001, 500 + 200],
] as const)
  test(
    `a new filter reaches 100 nodes, links of 1 to 5 ms, ${what}: p99 under ${mostMs} ms`,
    { tags: ['full'], timeout: 120_000 },
    () => {
      const tookMs = visible(loss)
      const at = (share: number) => tookMs[Math.ceil(tookMs.length * share) - 1]!
      const [p50, p99, most] = [at(0.5), at(0.99), at(1)].map((ms) => ms.toFixed(1))
      show(`new filter on all of 100 nodes, ${what}`, `p50 ${p50} ms, p99 ${p99} ms, most ${most} ms`)
      expect(at(0.99)).toBeLessThan(mostMs)
    },
  )

/** The reconnection delays of `Links`: the longest wait between two attempts, and the interval of the timer that starts them. */
const dialMostMs = 1000
const tickMs = 100

/** The time at which `node` dials a peer. Timers of different nodes run at different times. */
function dueMs({ random }: Mesh, node: MeshNode): number {
  return Math.ceil(random.between(0, dialMostMs) / tickMs) * tickMs + (node.index % tickMs)
}

/** Partitions the nodes into halves, changes both, and connects them again. @returns the time until all tables are equal */
function heal(count: number): number {
  const mesh = new Mesh(1).start(count)
  mesh.listens = false
  const early = (node: MeshNode) => node.index % 10 === 0
  for (const node of mesh.nodes) if (early(node)) node.gossip.own.set('fbefore', 1)
  mesh.run(100)
  mesh.link((a, b) => a.index % 2 === b.index % 2)
  for (const node of mesh.nodes) {
    node.gossip.own.set(`f${node.index}`, 1)
    if (early(node)) node.gossip.own.set('fbefore', 0)
  }
  mesh.run(3000)
  const fromMs = mesh.agenda.nowMs
  for (const a of mesh.nodes)
    for (const b of mesh.nodes)
      if (b.index > a.index && a.index % 2 !== b.index % 2)
        mesh.agenda.after(dueMs(mesh, a), { run: () => a.connect(b) })
  const tookMs = mesh.until(() => mesh.equal, 10_000, 50)
  expect(mesh.agenda.nowMs - fromMs).toBe(tookMs)
  show(
    `tables equal after healing, ${count} nodes of gossip`,
    `${tookMs} ms, ${mesh.frames} frames, ${mesh.bytes} bytes in all`,
  )
  return tookMs
}

for (const [count, mostMs] of [[10, 2000], [100, 10_000], ...bySize<[number, number][]>([], [[1000, 10_000]])] as const)
  test(`${count} nodes have equal tables after a partition: within ${mostMs / 1000} s`, { timeout: 600_000 }, () => {
    expect(heal(count)).toBeLessThan(mostMs)
  })
