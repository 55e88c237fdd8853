import { describe, expect, test, vi } from 'vitest'
import { Epochs, hasEnded, isLater, movedEpoch } from '../../../src/cluster/handover/epochs.ts'
import { SimulationRandom } from '../../sim/random.ts'
import { TestCluster } from '../support/test-cluster.ts'
import { decodeTarget, encodeTarget } from '../../../src/cluster/handover/relay-codec.ts'
import { continuesTarget, isAfterTarget, precedesTarget } from '../../../src/cluster/handover/relay-target.ts'

const epochs = new Epochs('a', new SimulationRandom(1), () => ['b', 'c'])
const moved = (epoch: number, times: number) => Array.from({ length: times }).reduce<number>(movedEpoch, epoch)

describe('comparison of epochs', () => {
  const first = epochs.first()
  const away = moved(first, 7)
  const fresh = epochs.fresh(away)
  const clean = epochs.clean(fresh)
  for (const [name, epoch, earlier, later, ended] of [
    ['moved', away, first, true, false],
    ['the other way round', first, away, false, false],
    ['itself', first, first, false, false],
    ['another that is new', epochs.first(), first, false, false],
    ['fresh', fresh, away, false, false],
    ['a clean start', clean, away, false, true],
    ['a clean start, of a fresh one', clean, fresh, false, true],
    ['a clean start that has moved far', moved(clean, 5000), away, false, true],
    ['a clean start that has moved', moved(clean, 4000), away, false, true],
    ['a clean start, of what has moved on meanwhile', moved(clean, 10), moved(away, 10), false, false],
  ] as const)
    test(name, () => expect([isLater(epoch, earlier), hasEnded(epoch, earlier)]).toEqual([later, ended]))

  test('each epoch is higher than the previous one, with room for a claim', () => {
    expect([first, away, fresh, clean]).toEqual([first, away, fresh, clean].sort((a, b) => a - b))
    expect(Number.isSafeInteger(moved(clean, 100_000) * 2 + 1)).toBe(true)
  })
})

describe('sessions that start on two nodes', () => {
  const names = Array.from({ length: 40 }, (_, number) => `node-${number}`)
  const earlier = moved(epochs.first(), 5000)

  /** All epochs that a node can create, without the random part of a clean start's epoch. */
  const given = (self: string, others: readonly string[], kind: 'first' | 'fresh' | 'clean') => {
    const all = new Set<number>()
    for (let slot = 0; slot < 2048; slot++) {
      const random = { below: (below: number) => slot * (below / 2048), bytes: () => new Uint8Array() }
      all.add(new Epochs(self, random, () => others)[kind](earlier))
    }
    return all
  }

  test.each(['first', 'fresh', 'clean'] as const)('%s: never have equal epochs, whichever nodes they know', (kind) => {
    const random = new SimulationRandom(3)
    for (let round = 0; round < 40; round++) {
      const [one, other, ...rest] = [...names].sort(() => random.below(3) - 1)
      const known = () => rest.slice(0, random.below(8))
      const [ones, others] = [given(one!, [other!, ...known()], kind), given(other!, [one!, ...known()], kind)]
      expect(ones.size, 'choice is left').toBeGreaterThan(50)
      expect([...ones].filter((epoch) => others.has(epoch))).toEqual([])
    }
  })

  test.each([true, false])('have epochs with which a relay keeps its target, merged: %s', (isMerged) => {
    const all = Array.from({ length: 2000 }, () => [epochs.fresh(earlier), epochs.clean(earlier)]).flat()
    const targets = all.map((epoch) => ({ epoch, isMerged }))
    expect(targets.map(encodeTarget).map(decodeTarget)).toEqual(targets)
  })

  test('get epochs in a cluster with more nodes than slots, too', () => {
    const manyNodes = Array.from({ length: 5000 }, (_, number) => `node-${number}`)
    const clean = new Epochs('a', new SimulationRandom(1), () => manyNodes).clean(earlier)
    expect(hasEnded(clean, earlier)).toBe(true)
  })

  test('two clean starts during a partition, with the same random numbers: the older queue is merged', () => {
    const cluster = new TestCluster(['a', 'b', 'c', 'd'])
    cluster.persistentSubscriber('c', 's', 't').disconnect()
    cluster.run(500)
    cluster.partition(['a', 'd'], ['b', 'c'])
    cluster.run(10_000)
    const below = vi.spyOn(SimulationRandom.prototype, 'below').mockReturnValue(0)
    const [left, right] = ['a', 'b'].map((node) => cluster.client(node, 's', { clean: true, expirySeconds: 10_000 }))
    below.mockRestore()
    cluster.subscribe(right!, 't')
    left!.disconnect()
    right!.disconnect()
    cluster.publish(cluster.client('b', 'p'), 't', ['1', '2', '3'])
    // After one more takeover, this session is the newer one.
    const client = cluster.client('d', 's', { clean: false, expirySeconds: 10_000 })
    cluster.run(500)
    cluster.heal()
    cluster.run(20_000)
    expect(client.texts).toEqual(['1', '2', '3'])
    cluster.audit()
  })
})

describe.each([
  ['an even creation id', epochs.first()],
  ['an odd creation id of an older format', epochs.first() + 1],
])('the target of a relay for a session with %s', (_, first) => {
  const epoch = movedEpoch(first)
  test.each([false, true])('is a version of that session unless it was merged into it: %s', (isMerged) => {
    const target = decodeTarget(encodeTarget({ epoch, isMerged }))
    expect(continuesTarget(movedEpoch(epoch), target)).toBe(!isMerged)
    expect(precedesTarget(first, target)).toBe(!isMerged)
    expect(isAfterTarget(epoch, target)).toBe(isMerged)
  })
})
