import { expect, test } from 'vitest'
import { MembershipSimulation } from './simulation.ts'
import { bySize, caseCount } from '../../support/size.ts'

const seeds = caseCount(1, 5)
const minutes = bySize(15, 60)
/** 1,000 nodes also work, but take ten times as long. */
const many = bySize(100, 300)

for (let seed = 0; seed < seeds; seed++)
  test(
    `seed ${seed}: ${minutes} minutes of 5% loss, with ten nodes that pause for 2 s now and then: no false detection`,
    { tags: ['full'] },
    () => {
      const simulation = new MembershipSimulation(seed, { loss: 0.05 }).start(10)
      let stalls = 0
      for (const node of simulation.nodes) {
        const next = () =>
          void simulation.time.after(simulation.random.between(5000, 60_000), () => {
            stalls++
            node.stall(2000)
            next()
          })
        next()
      }
      simulation.run(minutes * 60_000)
      expect(stalls).toBeGreaterThan(minutes * 15)
      expect(simulation.deaths()).toEqual([])
      simulation.run(10_000)
      // A node that crashes is still detected.
      const silent = simulation.nodes[seed % 10]!
      simulation.until(() => !silent.still, 2000)
      silent.stall(1e9)
      const others = simulation.nodes.filter((node) => node !== silent)
      expect(simulation.until(() => simulation.agree(silent, ['dead'], others), 30_000)).toBeLessThan(12_000)
    },
  )

test(`${many} nodes join, and detect a killed node and a silent one`, { timeout: 600_000 }, () => {
  const simulation = new MembershipSimulation(1)
  simulation.start(many, 5, 0)
  expect(simulation.until(() => simulation.whole, 20_000, 250)).toBeLessThan(5000)
  expect(simulation.deaths()).toEqual([])
  simulation.run(2000)
  const [killed, silent] = [simulation.nodes[Math.floor(many / 2)]!, simulation.nodes[Math.floor(many / 3)]!]
  killed.kill()
  expect(simulation.until(() => simulation.agree(killed, ['dead']), 5000)).toBeLessThan(2000)
  silent.stall(1e9)
  const others = simulation.running.filter((node) => node !== silent)
  expect(simulation.until(() => simulation.agree(silent, ['dead'], others), 30_000)).toBeLessThan(15_000)
  expect(new Set(simulation.deaths().map(({ about }) => about))).toEqual(new Set([killed.name, silent.name]))
  killed.restart(simulation.nodes[7]!)
  expect(simulation.until(() => simulation.agree(killed, ['alive'], others), 5000)).toBeLessThan(1000)
})

test('100 nodes see each other five seconds after a partition of half a minute', { tags: ['full'] }, () => {
  const simulation = new MembershipSimulation(2).start(100)
  simulation.partition(simulation.nodes.slice(0, 50), simulation.nodes.slice(50))
  simulation.run(30_000)
  const [first, last] = [simulation.nodes[0]!, simulation.nodes[99]!]
  expect([...first.members.alive()]).toHaveLength(49)
  expect([...last.members.all()]).toHaveLength(99)
  simulation.heal()
  const { length } = simulation.deaths()
  expect(simulation.until(() => simulation.whole, 10_000, 100)).toBeLessThan(5000)
  simulation.run(20_000)
  expect(simulation.whole).toBe(true)
  expect(simulation.deaths()).toHaveLength(length)
})
