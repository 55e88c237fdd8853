import { expect, test } from 'vitest'
import { topicMatches } from '../../../../src/base/message/topic.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { SeededRandom } from '../../../support/random.ts'

test('a pattern matches the bytes of a topic as its filter matches the text, and finds the name', () => {
  const random = new SeededRandom(1)
  const levelsOf = (choices: string[], count: number): string[] =>
    Array.from({ length: count }, () => choices[random.below(choices.length)]!)
  const words = ['a', 'a', 'ab', 'ü', '', '$a']
  let matches = 0
  for (let round = 0; round < 10_000; round++) {
    const [before, after] = [3, 2].map((most) => levelsOf([...words, '+', '+'], random.below(most)))
    const entry = new DeviceTopic([...before!, '%d', ...after!, ...(random.once(3) ? ['#'] : [])].join('/'))
    const levels = levelsOf(words, 1 + random.below(4))
    const topic = levels.join('/')
    const bytes = Buffer.from(topic)
    const name = entry.find(bytes) ? bytes.toString('utf8', entry.nameStart, entry.nameEnd) : undefined
    const wanted = (topicMatches(entry.filter, topic) && levels[before!.length]) || undefined
    expect(name, `${entry.pattern} ${topic}`).toBe(wanted)
    if (name !== undefined) matches++
  }
  expect(matches).toBeGreaterThan(1000)
})

test('a name of several levels is all between the other levels, unless one of its own is empty or excluded', () => {
  const random = new SeededRandom(2)
  const levelsOf = (choices: string[], count: number): string[] =>
    Array.from({ length: count }, () => choices[random.below(choices.length)]!)
  let deepNames = 0
  for (let round = 0; round < 10_000; round++) {
    const [before, after] = [2, 3].map((most) => levelsOf(['a', 'set', '', '+', '+'], random.below(most)))
    const isDeep = !random.once(4)
    const entry = new DeviceTopic([...before!, isDeep ? '%d+' : '%d', ...after!].join('/'), 'g', 1, ['set', 'ü/#'])
    const levels = levelsOf(['a', 'a', 'a', 'sets', 'se', 'set', 'ü', ''], 1 + random.below(6))
    const topic = levels.join('/')
    const own = levels.slice(before!.length, Math.max(0, levels.length - after!.length))
    const fits = topicMatches([...before!, ...own.map(() => '+'), ...after!].join('/'), topic)
    const isName = (isDeep ? own.length > 0 : own.length === 1) && own[0] !== 'ü' && !own.includes('set')
    const wanted = fits && isName && !own.includes('') ? own.join('/') : undefined
    const bytes = Buffer.from(topic)
    const name = entry.find(bytes) ? bytes.toString('utf8', entry.nameStart, entry.nameEnd) : undefined
    expect([name, entry.matches(topic)], `${entry.pattern} ${topic}`).toEqual([wanted, wanted !== undefined])
    if (name?.includes('/')) deepNames++
  }
  expect(deepNames).toBeGreaterThan(300)
})
