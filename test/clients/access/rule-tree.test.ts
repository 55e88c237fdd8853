import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { patternOf } from '../../../src/clients/access/rules/placeholders.ts'
import { RequestedTopic, RuleTree } from '../../../src/clients/access/rules/rule-tree.ts'
import { filters, naiveMatches, topicNames } from '../../routing/naive.ts'
import { caseCount } from '../../support/size.ts'

const runs = { numRuns: caseCount(3000, 3000) }
const anonymous = { user: undefined, groups: [], clientId: '' }

function treeOf(...texts: readonly string[]): RuleTree<string> {
  const tree = new RuleTree<string>()
  for (const text of texts) tree.add(patternOf(text), text)
  return tree
}

function covering(tree: RuleTree<string>, asked: string): string[] {
  const found: string[] = []
  tree.covering(new RequestedTopic(asked), anonymous, found)
  return found
}

function overlapping(tree: RuleTree<string>, asked: string): string[] {
  const found: string[] = []
  tree.overlapping(new RequestedTopic(asked), anonymous, found)
  return found
}

const covers = (wide: string, narrow: string): boolean => covering(treeOf(wide), narrow).length > 0
const overlaps = (one: string, other: string): boolean => overlapping(treeOf(one), other).length > 0

test('matches topics as the MQTT standard defines', async () => {
  await fc.assert(
    fc.property(filters, topicNames, (filter, topic) => {
      expect(covers(filter, topic)).toBe(naiveMatches(filter, topic))
    }),
    { numRuns: runs.numRuns * 5 },
  )
})

// All topics of up to four levels, made of the words in the filters and one other word. That is enough to distinguish any two filters of up
// to three levels.
const words = ['', 'a', '$s', 'z']
const allTopics: string[] = []
const grow = (levels: readonly string[]): void => {
  if (levels.length > 0 && levels.join('/') !== '') allTopics.push(levels.join('/'))
  if (levels.length < 4) for (const word of words) grow([...levels, word])
}
grow([])

const small: string[] = []
for (const open of [false, true]) {
  const extend = (levels: readonly string[]): void => {
    const text = [...levels, ...(open ? ['#'] : [])].join('/')
    if (text !== '') small.push(text)
    if (levels.length < 3) for (const word of ['', 'a', '$s', '+']) extend([...levels, word])
  }
  extend([])
}

test('covering and overlapping filters agree with a check of every topic, alone and in one tree', () => {
  const sets = small.map((filter) => allTopics.map((topic) => naiveMatches(filter, topic)))
  const all = treeOf(...small)
  const wrong: string[] = []
  for (const [b, narrow] of small.entries()) {
    const matched = sets[b]!.flatMap((matches, at) => (matches ? [at] : []))
    const covered = small.filter((_, a) => matched.every((at) => sets[a]![at]))
    const shared = small.filter((_, a) => matched.some((at) => sets[a]![at]))
    const same = (which: string, found: readonly string[], wanted: readonly string[]): void => {
      if (found.toSorted().join(' ') !== wanted.toSorted().join(' '))
        wrong.push(`${which} ${narrow}: ${found.join(' ')}`)
    }
    same('covering', covering(all, narrow), covered)
    same('overlapping', overlapping(all, narrow), shared)
    for (const wide of small) {
      if (covers(wide, narrow) !== covered.includes(wide)) wrong.push(`${wide} covers ${narrow}`)
      if (overlaps(wide, narrow) !== shared.includes(wide)) wrong.push(`${wide} overlaps ${narrow}`)
    }
  }
  expect(wrong).toEqual([])
  expect(small.length).toBeGreaterThan(150)
})

test('for longer filters, covering implies matching, and overlapping is symmetric', async () => {
  await fc.assert(
    fc.property(filters, filters, topicNames, (one, other, topic) => {
      expect(overlaps(one, other)).toBe(overlaps(other, one))
      if (covers(one, other)) expect(overlaps(one, other)).toBe(true)
      if (covers(one, other) && covers(other, topic)) expect(covers(one, topic)).toBe(true)
      if (covers(one, topic) && covers(other, topic)) expect(overlaps(one, other)).toBe(true)
    }),
    runs,
  )
})

describe('special cases', () => {
  for (const [wide, narrow, wanted] of [
    ['#', '$SYS/#', false],
    ['$SYS/#', '$SYS/a/+', true],
    ['+/#', '#', true],
    ['#', '+/#', true],
    ['+/+/#', '#', false],
    ['a/#', 'a', true],
    ['a/+/#', 'a/#', false],
    ['a/+', 'a/#', false],
    ['a/#', 'a/+/b/#', true],
    ['a/b', 'a/+', false],
    ['__proto__/#', '__proto__/constructor', true],
  ] as const)
    test(`${wide} ${wanted ? 'covers' : 'does not cover'} ${narrow}`, () => expect(covers(wide, narrow)).toBe(wanted))
})
