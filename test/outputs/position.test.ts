import { describe, expect, test, vi } from 'vitest'
import { jsonCodec } from '../../src/store/tables/codecs.ts'
import { SimulationRandom } from '../sim/random.ts'
import { searchSeeds } from '../support/search.ts'
import { Story } from './position-story.ts'

describe('the position in a database', () => {
  test.each([
    ['2 dump 3 restore 1', 'A 0-5'],
    ['dump 3 restore 1', 'A 0-3'],
    ['dump 3 restore restore crash restore', 'A 0-2'],
    ['2 dump:x 2 dump:y 2 restore:x 1 restore:y', 'A 0-6'],
    ['1 dump rewind:latest 3 restore 1', 'A 0-4'],
    ['1 dump 2 pause 2 rewind:latest resume 2 restore', 'A 0-2 5-6'],
    ['dump 2 pause 2 rewind:latest resume 2 restore', 'A 0-1 4-5'],
    ['3 dump rewind:1 1 restore', 'A 0-2 1-3'],
    ['1 dump 3 pause restore rewind:1 resume', 'A 0-3'],
    ['3 rewind:1 dump 2 restore', 'A 0-2 1-4'],
    ['3 pause rewind:0 crash resume', 'A 0-2 0-2'],
    ['dump 6 slow restore crash fast 1', 'A 0-6'],
    ['dump 6 slow restore dump:x fast 1 restore:x', 'A 0-6'],
    ['dump 6 slow restore rewind:latest fast 1', 'A 0-1 6'],
    ['dump 2 to:B 2 to:A 4 mute restore up 1', 'A 0-1 4-8, B 2-3'],
    ['2 to:B 2 to:A 2 to:B 2', 'A 0-1 4-5, B 2-3 6-7'],
    ['2 to:W 2 to:A 2', 'A 0-1 4-5, W 2-3'],
    ['to:W 2 to:A dump 2 restore', 'W 0-1, A 2-3'],
    ['1 down 2 to:B up 1 to:A 1', 'A 0 4, B 1-3'],
    ['1 dump 1 to:B 2 to:A 1 restore', 'A 0-1 4, B 2-3'],
    ['1 dump 1 to:B 2 to:A restore', 'A 0-1, B 2-3'],
    ['2 to:B dump 2 restore', 'A 0-1, B 2-3'],
    ['dump 6 slow restore to:B fast 1 to:A', 'A 0-5, B 6'],
    ['dump 6 slow restore to:W fast 1 to:A', 'A 0-5, W 6'],
    ['2 to:B 2 pause rewind:1 to:A resume', 'A 0-1 1-3, B 2-3'],
    ['1 mute 1 to:a up 1', 'A 0-2'],
    ['1 mute 1 to:S up 1 to:A 1', 'A 0-1 3, S 2'],
    ['dump 1 mute 1 to:S up 1 to:A restore', 'A 0-1, S 2'],
    ['1 late 1 up to:B 1 wait', 'A 0-1, B 2'],
    ['1 mute 1 to:B wait wait up 1', 'A 0-1, B 2'],
    ['mute 1 to:B to:C up 1 to:A 1', 'A 0 2, C 1'],
    ['1 mute 1 to:W up 1', 'A 0-1, W 2'],
    ['1 stall 1 to:B wait wait land 1 to:A 1', 'A 0 3, B 1-2'],
    ['stall 1 to:B wait wait land 1 to:A 1', 'A 2, B 0-1'],
    ['1 stall 1 boot:a to:S land 1', 'A 0, S 1-2'],
    ['1 stall 1 to:a wait land 1', 'A 0-2'],
    ['1 mute 1 boot:a to:a up 1', 'A 0-2'],
    ['1 wait boot:a to:B 1', 'A 0, B 1'],
    ['stream:r 2 boot:a filter:t 2 wait to:B 1 stream:r 1', 'A 0-3, B 4-5'],
    ['1 wait down pause 1 resume wait boot:a to:B up', 'A 0, B 1'],
    ['1 dump stall 1 to:B wait land 1 to:A 1 restore', 'A 0 3, B 1-2'],
    ['dump 1 stall 1 to:B wait land 1 to:A 1 restore', 'A 0 3, B 1-2'],
    ['1 dump 2 stream:s 2 restore', 'A 0-4'],
    ['1 dump 2 stream:s restore 1', 'A 0-3'],
    ['dump 2 stream:s 2 crash restore restore', 'A 0-3'],
    ['stream:s 1 dump 2 filter:t 2 restore', 'A 0-4'],
    ['dump 1 stream:r 1 stream:s 1 filter:t 1 restore', 'A 0-3'],
    ['dump 1 to:B 1 stream:s 1 to:A 1 restore', 'A 0 3, B 1-2'],
    ['dump 2 stream:s 1 to:a restore', 'A 0-2'],
    ['dump bad:1 3 stream:s bad:4 3 good restore', 'A 0 2-3 5, L 1 4'],
    ['dump 1 pause 1 mute resume to:B slow slow to:A fast up 1 restore', 'A 0-2'],
    ['1 dump 2 to:a 1 restore', 'A 0-3'],
    ['dump 2 to:a 1 restore', 'A 0-2'],
    ['1 dump 2 pause restore to:a resume', 'A 0-2'],
    ['1 dump 1 filter:u 1 1u filter:t 1 restore', 'A 0-1 3-4'],
    ['stream:s dump 3 restore', 'A 0-2'],
    ['dump bad:1 3 crash restore', 'A 0 2, L 1'],
    ['dump bad:1 3 good restore', 'A 0 2, L 1'],
    ['bad:1 3 good dump rewind:0 restore', 'A 0 2 0-2, L 1'],
    ['dump bad:1 3 good rewind:0 restore', 'A 0-2, L 1'],
  ])('%s', (steps, result) => {
    const story = new Story('a')
    expect(story.tell(steps)).toBe(result)
    if (!steps.includes('restore')) expect(story.warnings).toEqual([])
    else if (!steps.includes('restore rewind:1')) expect(story.warnings[0]).toContain('has lost data')
  })

  test.each([
    ['1 mute 1 gone:A up to:B 1', 'back', 'A 0-1, B 2'],
    ['1 mute 1 gone:A up to:B 1', 'rewind:1', 'A 0-1, B 1-2'],
    ['1 mute 1 boot:a to:B up 1', 'to:A to:B 1', 'A 0-2, B 3'],
    ['1 mute 1 boot:a to:B up 1 crash', 'rewind:1', 'A 0-1, B 1-2'],
  ])('an unconfirmed batch holds the change of the database: %s %s', (steps, remedy, result) => {
    const story = new Story('a')
    expect(story.tell(steps)).toBe('A 0-1')
    expect(story.stats).toMatchObject({ state: 'blocked', problem: expect.stringContaining('--to 1') as string })
    expect([story.tell(remedy), story.stats.state]).toEqual([result, 'running'])
  })

  test('an unconfirmed batch is remembered by an output that starts before the first sync', () => {
    const story = new Story('a')
    story.tell('1 mute 1')
    const slowDisk = vi.spyOn(story.cluster, 'syncMs').mockReturnValue(3000)
    story.tell('boot:a to:B')
    slowDisk.mockRestore()
    expect([story.tell('wait up wait 1'), story.stats.state]).toEqual(['A 0-1', 'blocked'])
  })

  test.each([
    ['a', '1 dump 2 expire 2 restore', 'A 0 3-4'],
    ['a', '1 dump 2 stream:s expire 2 restore', 'A 0 3-4'],
    ['a', '1 dump 2 stream:s expire filter:t 2 restore', 'A 0 3-4'],
    ['ab', '1 dump 2 stream:s expire 2 restore wait', 'A 0 3-4'],
  ])(
    'lost messages that are no longer stored are counted once, on %s: %s',
    { tags: ['slow'] },
    (nodes, steps, result) => {
      const story = new Story(nodes, 2, 20)
      expect([story.tell(steps), story.stats.dropped]).toEqual([result, 2])
      expect(story.warnings[0]).toContain('has lost data')
      expect([story.tell('pause resume crash wait'), story.stats.dropped]).toEqual([result, 2])
    },
  )

  test('a database that refuses a refill for long does not displace what is known of it', () => {
    const story = new Story('a')
    expect(story.tell(`dump 4 slow restore ${'down up '.repeat(40)}fast restore`)).toBe('A 0-3')
  })
})

describe('a reload of the source', () => {
  const stories: [steps: string, result: string][] = [
    ['2 stream:s 2', 'A 0-3'],
    ['1 down 2 stream:s 2 up', 'A 0-4'],
    ['1 down 2 stream:u 1 1u up', 'A 0-2 4'],
    ['1u 1 stream:s 1', 'A 1 0 2'],
    ['stream:s 2 filter:t 2 stream:s 2', 'A 0-5'],
    ['stream:s 1 down 2 filter:t 2 up', 'A 0-4'],
    ['down 1 stream:s 1 filter:t 1 stream:s 1 up', 'A 0-3'],
    ['stream:s 1 filter:t 1 1u stream:s', 'A 0-2'],
    ['1 stream:r 1 stream:s 1 stream:r 1', 'A 0-3'],
    ['stream:r down 2 stream:s 1 stream:r 1 up', 'A 0-3'],
    ['stream:u 1u stream:s 1 stream:u 1u 1', 'A 0-2'],
    ['1 filter:u 1 1u stream:s', 'A 0 2 1'],
    ['down 3 stream:s 1 filter:t 1 up', 'A 0-4'],
    ['to:W 1 down 1 stream:s 1 up', 'W 0-2'],
    ['2 clock:-60 2 stream:s 1', 'A 0-4'],
    ['1 pause stream:s 1', 'A 0'],
    ['1 pause 1 stream:s 1 resume', 'A 0-2'],
  ]
  test.each<[string, string]>([
    ...stories,
    ['1 down 1 stream:s crash 1 up', 'A 0-2'],
    ['1u clock:-60 filter:u 1u stream:s', 'A 1 0'],
    ['1u clock:-60 1u stream:u stream:s', 'A 0-1'],
    ['2 stream:s 1 rewind:0', 'A 0-2 0-2'],
    ['1 down 1 remove 1 stream:s up', 'A 0-2'],
  ])('%s', (steps, result) => expect(new Story('a').tell(steps)).toBe(result))

  test.each<[string, string]>([
    ...stories,
    ['flow:100 stream:s wait', 'A 0-99'],
    ['stream:s flow:100 filter:t wait', 'A 0-99'],
    ['flow:200 only:b stream:s all wait', 'A 0-199'],
    ['flow:200 only:a stream:s all wait', 'A 0-199'],
    ['stream:s flow:200 only:a filter:t all wait', 'A 0-199'],
    ['stream:s flow:200 only:b filter:t all wait', 'A 0-199'],
    ['2 boot:a stream:s 2 boot:b all 2', 'A 0-5'],
    ['stream:s 2 boot:a filter:t 2 boot:b all 2', 'A 0-5'],
    ['flow:240 stream:q filter:t stream:s wait', 'A 0-239'],
    ['stream:s 1 dump 2 filter:t wait 2 restore wait', 'A 0-4'],
  ])('on two nodes: %s', (steps, result) => expect(new Story('ab').tell(steps)).toBe(result))

  test('the change waits for the node of the former source, and says so', () => {
    const story = new Story('abc')
    const { cluster } = story
    story.tell('2')
    cluster.crash('a')
    story.tell('stream:s wait wait wait')
    cluster.publish(cluster.client('b', 'other'), 't/a', ['100', '101'])
    expect(story.statsOn('c')).toMatchObject({ state: 'blocked', problem: expect.stringContaining('node a') as string })
    cluster.restart('a')
    expect(story.tell('wait wait 1')).toBe('A 0-1 100-101 2')
  })

  test('the change to a stream on another node is refused, and says how to make it', () => {
    const story = new Story('ab')
    expect(story.tell('stream:q flow:100 stream:s wait')).toBe('A 0-99')
    expect(story.stats.warning).toMatch(/still reads \$stream\/q.*change to filter first/)
    expect(story.tell('flow:200 filter:t stream:s wait')).toBe('A 0-299')
    expect(story.stats).toMatchObject({ stream: 's', warning: undefined })
  })
})

searchSeeds('each message arrives once, whatever is reloaded and restored', [1, 300], (seed) => {
  const random = new SimulationRandom(seed)
  const nodes = random.pick(['a', 'ab', 'abc'])
  const node = (): string => random.pick(nodes.split(''))
  const source = (): string => random.pick(['filter:t', 'filter:t', 'stream:q', 'stream:r', 'stream:s'])
  const database = (): string => `to:${random.pick(['A', 'a', 'B', 'S'])}`
  const episodes = [
    () => `flow:40 ${source()} wait`,
    () => `flow:80 only:${node()} ${source()} all wait`,
    () => `2 boot:${node()} ${source()} 2 all wait`,
    () => `mute 2 ${database()} wait up 1`,
    () => `stall 1 ${database()} wait land 1`,
    () => `dump 2 ${source()} 2 wait restore wait`,
  ]
  const steps = Array.from({ length: 6 }, () => random.pick(episodes)()).join(' ')
  const story = new Story(nodes, 10)
  story.tell(`${steps} wait wait`)
  expect(story.rows, `${nodes}: ${steps}`).toEqual(story.acknowledged)
})

test('an output stops on one node before another one checks a former source', () => {
  const story = new Story('ab', 10)
  story.tell(
    'flow:40 stream:s wait dump 2 stream:r 2 wait restore wait 2 boot:a stream:s 2 all wait ' +
      'flow:40 stream:q wait 2 boot:a filter:t 2 all wait mute 2 to:a wait up 1 wait wait',
  )
  expect(story.rows).toEqual(story.acknowledged)
})

test('the state of a deleted output is removed on all nodes, and that of a bridge stays', () => {
  const story = new Story('ab')
  const { cluster } = story
  const keys = (): string[][] =>
    [...cluster.machines.values()].map(({ broker }) => [
      ...broker.parts.store.table('output-states', jsonCodec()).keys(),
    ])
  const { broker, process } = cluster.machine('a')
  const rows = broker.parts.store.table('output-states', jsonCodec<unknown>())
  process.enter(() => ['bridge/', 'bridge/id'].forEach((key) => rows.set(key, {})))
  story.tell('down 1 remove')
  cluster.run(21_000)
  expect(keys()[1]).toEqual(['o/', 'o/intakes'])
  story.tell('filter:t up remove')
  cluster.run(21_000)
  expect(keys()).toEqual([['bridge/', 'bridge/id'], []])
})

test.for([
  ['2', '1 stream:s 1'],
  ['2 expire', '1 stream:s 1'],
  ['down 2', '1 stream:s up 1'],
] as const)('a stream repeats nothing that a buffer has got in an earlier release: %s', ([before, after]) => {
  const story = new Story('a')
  story.tell(before)
  const { broker, process } = story.cluster.machine('a')
  const { store } = broker.parts
  process.enter(() => {
    store.table('output-states', jsonCodec()).delete('o/intakes')
    store.sync()
  })
  expect(story.tell(`wait crash ${after} wait`)).toBe('A 0-3')
})

test('a dump is refilled after the restore of a backup, although the clock was ahead', () => {
  const story = new Story('a')
  story.tell('1')
  const restore = story.cluster.machine('a').backUp()
  story.tell('wait clock:7200 2 dump clock:-7200')
  restore()
  story.cluster.restart('a')
  expect(story.tell('wait 3 restore wait')).toBe('A 0-5')
})

describe.each(['filter:t', 'stream:q'])('the restore of a backup, with %s', (source) => {
  test.each([
    ['1 down 3 backup 2 up wait revert 2', 'A 0-7'],
    ['down 3 backup 2 up wait revert 2', 'A 0-6'],
    ['1 down 3 backup up wait revert 2', 'A 0-5'],
    ['1 mute 2 backup up 2 wait revert 2', 'A 0-6'],
    ['1 down 5 backup slow up wait revert fast 2', 'A 0-7'],
    ['1 down 3 backup 2 up wait revert crash crash 2', 'A 0-7'],
    ['1 down 3 backup 2 up wait revert revert 2', 'A 0-7'],
    ['1 down 3 backup 2 up wait down revert to:a up 2', 'A 0-7'],
    // New messages take the offsets of lost ones before the output connects.
    ['1 down 3 backup 4 up wait down revert 2 crash up', 'A 0-9'],
    ['1 down 3 backup 2 up wait down revert 5 up', 'A 0-10'],
    ['1 down 3 backup 4 up wait down revert 2 backup:x revert:x up', 'A 0-9'],
    // The database is restored too.
    ['1 dump down 3 backup 2 up wait revert 2 restore', 'A 0-3 6-7'],
    ['1 down 3 backup 2 up wait dump revert 4 restore', 'A 0-9'],
    // The position is from a copy that lacked messages of this backup.
    ['1 backup:x down 3 backup:y revert:x up 6 wait revert:y', 'A 0 4-9 1-3'],
    ['down backup:x 3 backup:y revert:x up 6 wait revert:y', 'A 3-8 0-2'],
    ['1 backup:x revert:x down 3 backup:y revert:x up 6 wait revert:y', 'A 0 4-9 1-3'],
    ['1 down 3 backup rewind:latest up 2 wait revert', 'A 0 4-5 1-3'],
  ])('%s', (steps, rows) => {
    expect(new Story('a').tell(`${source} wait ${steps} wait`)).toBe(rows)
  })

  test.each([
    ['1 down 3 backup 2 up wait revert crash 1', 'A 0-6', false],
    ['1 down 3 backup 2 up wait revert 1 revert', 'A 0-6 1-3', true],
  ])('warns only if rows may repeat: %s', (steps, rows, warns) => {
    const story = new Story('a')
    expect(story.tell(`${source} wait ${steps} wait`)).toBe(rows)
    expect(story.warnings.some((text) => text.includes('may be repeated'))).toBe(warns)
  })
})
