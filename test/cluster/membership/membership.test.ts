// @run slow
import { expect, test } from 'vitest'
import { Membership } from '../../../src/cluster/membership/membership.ts'
import { FrameType, WireError } from '../../../src/cluster/transport/wire.ts'
import { CorruptRecordError, RecordReader, RecordWriter } from '../../../src/store/records/codec.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { SimulatedClock } from '../../sim/clock.ts'
import { MembershipSimulation, type SimNode } from './simulation.ts'
import { caseCount } from '../../support/size.ts'

const seeds = Array.from({ length: caseCount(1, 20) }, (_, seed) => seed)
const sizes = [2, 3, 4, 7, 10]

/** The time until all other nodes consider `about` dead; the maximum of all seeds. */
function worstDetection(
  size: number,
  loss: number,
  injectFault: (simulation: MembershipSimulation, about: SimNode) => void,
): number {
  return Math.max(
    ...seeds.map((seed) => {
      const simulation = new MembershipSimulation(seed, { loss }).start(size)
      const about = simulation.nodes[seed % size]!
      simulation.run(simulation.random.between(0, 3000))
      injectFault(simulation, about)
      const others = simulation.nodes.filter((node) => node !== about)
      return simulation.until(() => simulation.agree(about, ['dead'], others), 30_000)
    }),
  )
}

for (const size of sizes)
  test(`${size} nodes: detect a killed node within 2 s, and a silent one within 6 s`, () => {
    expect(worstDetection(size, 0, (_, about) => about.kill())).toBeLessThan(2000)
    expect(worstDetection(size, 0.05, (_, about) => about.kill())).toBeLessThan(2000)
    expect(worstDetection(size, 0, (_, about) => about.stall(1e9))).toBeLessThan(6000)
    expect(worstDetection(size, 0.05, (_, about) => about.stall(1e9))).toBeLessThan(6000)
    const cut = (simulation: MembershipSimulation, about: SimNode) =>
      simulation.partition(
        [about],
        simulation.nodes.filter((node) => node !== about),
      )
    expect(worstDetection(size, 0, cut)).toBeLessThan(6000)
  })

/** Checks that no running node was considered dead. */
function noDeaths(simulation: MembershipSimulation): void {
  expect(simulation.deaths()).toEqual([])
}

function whole(simulation: MembershipSimulation, mostMs: number): void {
  expect(
    simulation.until(() => simulation.whole, mostMs),
    'all see all',
  ).toBeLessThanOrEqual(mostMs)
}

/** Checks that all running nodes list all others. */
function allKnown(simulation: MembershipSimulation): void {
  for (const node of simulation.running) expect([...node.members.all()]).toHaveLength(simulation.nodes.length - 1)
}

const scenarios: readonly (readonly [what: string, size: number, play: (simulation: MembershipSimulation) => void])[] =
  [
    ['two are enough', 2, (simulation) => (whole(simulation, 0), noDeaths(simulation))],
    ['ten join by one of them', 10, (simulation) => (whole(simulation, 0), noDeaths(simulation))],
    [
      'a killed node is back with its next start, at once',
      5,
      (simulation) => {
        const node = simulation.nodes[2]!
        node.kill()
        simulation.run(8000)
        expect(simulation.agree(node, ['dead'])).toBe(true)
        node.restart(simulation.nodes[0]!)
        expect(simulation.until(() => simulation.whole, 2000)).toBeLessThan(500)
        expect([...simulation.nodes[4]!.members.all()].find((member) => member.node === 'n2')?.incarnation).toBe(2)
      },
    ],
    [
      'a restart before the failure is detected',
      5,
      (simulation) => {
        simulation.nodes[2]!.kill()
        simulation.run(150)
        simulation.nodes[2]!.restart(simulation.nodes[0]!)
        simulation.run(3000)
        whole(simulation, 0)
      },
    ],
    [
      'a rolling restart',
      5,
      (simulation) => {
        for (const node of simulation.nodes) {
          node.kill()
          simulation.run(3000)
          node.restart(...simulation.nodes.filter((other) => other !== node))
          simulation.run(1000)
          whole(simulation, 0)
        }
      },
    ],
    [
      'a node that leaves has the state left, not dead',
      5,
      (simulation) => {
        const node = simulation.nodes[1]!
        node.members.leave()
        simulation.run(50)
        node.kill()
        expect(simulation.agree(node, ['left'])).toBe(true)
        simulation.run(30_000)
        expect(simulation.agree(node, ['left'])).toBe(true)
        noDeaths(simulation)
        node.restart(simulation.nodes[3]!)
        whole(simulation, 1000)
      },
    ],
    [
      'an evicted node is on no list until it starts again',
      7,
      (simulation) => {
        const [asked, node, away] = simulation.nodes as [SimNode, SimNode, SimNode]
        node.kill()
        simulation.run(5000)
        // A node that does not learn of the eviction still lists the evicted node when it returns.
        simulation.partition(
          [away],
          simulation.nodes.filter((other) => other !== away),
        )
        asked.members.evict('n1')
        simulation.run(2000)
        const others = simulation.running.filter((other) => other !== away)
        expect(simulation.agree(node, [undefined], others)).toBe(true)
        expect(away.members.state('n1')).toBe('dead')
        simulation.run(30_000)
        simulation.heal()
        simulation.run(15_000)
        expect(simulation.agree(node, [undefined])).toBe(true)
        node.restart(away)
        whole(simulation, 2000)
      },
    ],
    [
      'a running node learns of its eviction, and its updates are ignored',
      5,
      (simulation) => {
        const node = simulation.nodes[3]!
        simulation.nodes[0]!.members.evict('n3')
        simulation.run(3000)
        expect(
          simulation.events.some((event) => event.node === 'n3' && event.what === 'evicted' && event.about === 'n3'),
        ).toBe(true)
        expect(simulation.agree(node, [undefined])).toBe(true)
        simulation.run(20_000)
        expect(simulation.agree(node, [undefined])).toBe(true)
        expect(simulation.deaths().filter((event) => event.node !== 'n3')).toEqual([])
      },
    ],
    [
      'an evicted node is forgotten after its time',
      3,
      (simulation) => {
        simulation.nodes[2]!.kill()
        simulation.nodes[0]!.members.evict('n2')
        simulation.run(120_000)
        expect(simulation.agree(simulation.nodes[2]!, [undefined])).toBe(true)
      },
    ],
    [
      'a pause of two seconds is tolerated',
      10,
      (simulation) => {
        for (const node of simulation.nodes) {
          node.stall(2000)
          simulation.run(4000)
        }
        for (const node of simulation.nodes) node.stall(2000)
        simulation.run(5000)
        noDeaths(simulation)
      },
    ],
    [
      'after a long pause, a node suspects no other and is alive again',
      5,
      (simulation) => {
        const node = simulation.nodes[2]!
        node.stall(30_000)
        simulation.run(29_000)
        expect(simulation.agree(node, ['dead'], simulation.nodes)).toBe(true)
        whole(simulation, 2500)
        simulation.run(5000)
        expect(simulation.deaths().every((event) => event.about === 'n2')).toBe(true)
      },
    ],
    [
      'two of three are silent',
      3,
      (simulation) => {
        simulation.nodes[0]!.stall(1e9)
        simulation.nodes[1]!.stall(1e9)
        const last = simulation.nodes[2]!
        expect(
          simulation.until(() => ['n0', 'n1'].every((node) => last.members.state(node) === 'dead'), 6000),
        ).toBeLessThan(6000)
      },
    ],
    [
      'half of ten are killed',
      10,
      (simulation) => {
        for (const node of simulation.nodes.slice(5)) node.kill()
        const dead = () => simulation.nodes.slice(5).every((node) => simulation.agree(node, ['dead']))
        expect(simulation.until(dead, 2000)).toBeLessThan(2000)
        allKnown(simulation)
        for (const node of simulation.nodes.slice(5)) node.restart(simulation.nodes[0]!)
        whole(simulation, 2000)
      },
    ],
    [
      'a one-way cut between two of five: the others help',
      5,
      (simulation) => {
        simulation.passes = (from, to) => !(from.index === 1 && to.index === 3)
        simulation.run(60_000)
        noDeaths(simulation)
        simulation.heal()
        whole(simulation, 5000)
      },
    ],
    [
      'a node that receives but cannot send',
      5,
      (simulation) => {
        simulation.passes = (from) => from.index !== 1
        simulation.run(10_000)
        expect(simulation.agree(simulation.nodes[1]!, ['dead'])).toBe(true)
        expect(simulation.deaths().every(({ node, about }) => node === 'n1' || about === 'n1')).toBe(true)
        simulation.heal()
        whole(simulation, 5000)
      },
    ],
    [
      'a node that sends but cannot receive',
      5,
      (simulation) => {
        simulation.passes = (_, to) => to.index !== 1
        simulation.run(10_000)
        expect(simulation.agree(simulation.nodes[1]!, ['dead'])).toBe(true)
        simulation.heal()
        whole(simulation, 5000)
      },
    ],
    [
      'a bridge: two halves that only one node reaches',
      7,
      (simulation) => {
        const half = (node: SimNode) => (node.index === 6 ? 0 : node.index < 3 ? 1 : 2)
        simulation.passes = (from, to) => half(from) * half(to) === 0 || half(from) === half(to)
        simulation.run(60_000)
        noDeaths(simulation)
        simulation.heal()
        whole(simulation, 5000)
      },
    ],
    [
      'a node that joins one side of a partition is known on both after it',
      7,
      (simulation) => {
        const [first, second] = [simulation.nodes.slice(0, 4), simulation.nodes.slice(4)]
        const joiner = second.pop()!
        joiner.kill()
        simulation.nodes[0]!.members.evict(joiner.name)
        simulation.run(3000)
        simulation.partition(first, second, [joiner])
        simulation.run(10_000)
        simulation.partition(first, [...second, joiner])
        joiner.restart(second[0]!)
        simulation.run(3000)
        expect(simulation.agree(joiner, ['alive'], second)).toBe(true)
        simulation.heal()
        whole(simulation, 12_000)
      },
    ],
  ]

for (const breaksAfterMs of [1e9, 15_000, 2000])
  for (const [what, parts] of [
    ['split', [3, 4]],
    ['split off one', [1, 6]],
    ['equal thirds', [3, 3, 3]],
    ['all alone', [1, 1, 1, 1]],
  ] as const)
    for (const forMs of [4000, 30_000])
      test(`${what}, for ${forMs / 1000} s, links break after ${breaksAfterMs} ms: recovers, and no node is removed`, () => {
        for (const seed of seeds.slice(0, 5)) {
          const count = parts.reduce<number>((sum, part) => sum + part, 0)
          const simulation = new MembershipSimulation(seed, { breaksAfterMs, loss: 0.02 }).start(count)
          let at = 0
          simulation.partition(...parts.map((part) => simulation.nodes.slice(at, (at += part))))
          simulation.run(forMs)
          allKnown(simulation)
          if (forMs > 10_000) expect(simulation.whole).toBe(false)
          simulation.heal()
          whole(simulation, 5000)
          simulation.run(10_000)
          whole(simulation, 0)
        }
      })

for (const [what, size, play] of scenarios)
  test(what, () => {
    const settings = what.includes('forgotten after') ? { forgetSeconds: 60 } : {}
    for (const seed of seeds.slice(0, 8)) play(new MembershipSimulation(seed, {}, settings).start(size))
  })

test('a refused connection attempt is ignored while there is a link', () => {
  const simulation = new MembershipSimulation(1).start(3)
  simulation.nodes[0]!.members.refused('n1')
  simulation.run(3000)
  noDeaths(simulation)
})

test('a process that is always late still detects dead nodes', () => {
  const simulation = new MembershipSimulation(1).start(3)
  const late = simulation.nodes[0]!
  const again = () => {
    late.stall(600)
    simulation.time.after(620, again)
  }
  again()
  simulation.run(60_000)
  noDeaths(simulation)
  simulation.nodes[2]!.kill()
  expect(simulation.until(() => late.members.state('n2') === 'dead', 30_000)).toBeLessThan(30_000)
})

test('an idle node sends about seven small frames a second, whatever the size of the cluster', () => {
  for (const size of [2, 3, 10, 50]) {
    const simulation = new MembershipSimulation(size).start(size)
    const { frames, bytes } = simulation
    simulation.run(60_000)
    const each = (simulation.frames - frames) / size / 60
    expect(each).toBeGreaterThan(6)
    expect(each).toBeLessThan(7)
    expect((simulation.bytes - bytes) / size / 60).toBeLessThan(160)
  }
})

test('a seed gives the same traffic in each run', () => {
  const run = (seed: number) => {
    const simulation = new MembershipSimulation(seed, { loss: 0.1 }).start(6)
    simulation.nodes[2]!.kill()
    simulation.nodes[4]!.stall(4000)
    simulation.run(5000)
    simulation.nodes[2]!.restart(simulation.nodes[0]!)
    simulation.partition(simulation.nodes.slice(0, 3), simulation.nodes.slice(3))
    simulation.run(8000)
    simulation.heal()
    simulation.run(5000)
    return simulation.hash
  }
  const hashes = seeds.map(run)
  expect(seeds.map(run)).toEqual(hashes)
  expect(new Set(hashes).size).toBe(seeds.length)
})

test('a malformed frame throws, and changes nothing', () => {
  const time = new SimulatedClock(new SimulationRandom(1))
  const peers = {
    self: 'a',
    linked: () => [],
    version: () => 1,
    begin: () => undefined,
    end() {},
    congested: () => false,
  }
  const random = new SimulationRandom(2)
  const options = { self: 'a', incarnation: 1, address: 'a:1', clock: time, random, peers, busyBytes: () => 0 }
  const writer = new RecordWriter()
  for (const field of [7, 1, 0]) writer.varint(field)
  writer.u32(0)
  writer.u32(0)
  writer.varint(2)
  writer.text('c')
  writer.u8(0)
  writer.varint(2)
  for (const [node, standing] of [
    ['b', 0],
    ['c', 1],
  ] as const) {
    writer.text(node)
    writer.text(`${node}:1`)
    writer.varint(1)
    writer.varint(0)
    writer.u8(standing)
  }
  writer.u8(1)
  writer.text('b')
  const bytes = writer.view()
  const frame = (members: Membership, taken: Uint8Array) =>
    members.frame('b', FrameType.pingRequest, new RecordReader().over(taken, 0, taken.length))
  for (let length = 0; length < bytes.length; length++) {
    const members = new Membership(options)
    expect(() => frame(members, bytes.subarray(0, length)), `${length} bytes`).toThrow()
    expect([...members.all()]).toEqual([])
  }
  const members = new Membership(options)
  frame(members, bytes)
  expect([...members.all()].map(({ node, state }) => [node, state])).toEqual([
    ['b', 'alive'],
    ['c', 'suspect'],
  ])
  // With any byte changed, the frame causes a known error or other valid changes.
  for (let at = 0; at < bytes.length; at++)
    for (const value of [0, 1, 5, 0x7f, 0x80, 0xff]) {
      const changed = Uint8Array.from(bytes)
      changed[at] = value
      try {
        frame(new Membership(options), changed)
      } catch (fault) {
        expect(fault instanceof WireError || fault instanceof CorruptRecordError, String(fault)).toBe(true)
      }
    }
})

test('the last node keeps running after it has forgotten all others', () => {
  const simulation = new MembershipSimulation(1, {}, { forgetSeconds: 60 }).start(2)
  const [last, other] = simulation.nodes as [SimNode, SimNode]
  other.kill()
  last.members.evict(other.name)
  simulation.run(120_000)
  expect(last.members.isEvicted(other.name)).toBe(false)
  other.restart(last)
  whole(simulation, 2000)
})
