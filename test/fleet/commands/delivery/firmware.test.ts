import { describe, expect, test } from 'vitest'
import type { CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { acknowledge, messagesOf, payloadsOf, Plant } from './kit.ts'

const answerTopic = 'result'

describe('topics', () => {
  test.each([
    ['stat/+/RESULT', 'stat/a/RESULT', 'stat/a/POWER'],
    ['command///res/1/+', 'command///res/1/200', 'command///res/1'],
    ['%d/#', 'pump', 'other/pump'],
    ['#', 'a/b', '$aws/b'],
    ['$aws/things/%c/#', '$aws/things/pump/jobs/1', '$aws/things/other/jobs/1'],
  ])('the answer topic %s takes %s, but not %s or another client', (answerTopic, right, wrong) => {
    const plant = new Plant({ pump: {}, other: {} })
    const pump = plant.connect().subscribe('$aws/things/pump/next', 1)
    const command = plant.command('get', { topic: '$aws/things/%d/next', answerTopic })
    expect(messagesOf(pump).map(({ properties }) => properties?.responseTopic)).toEqual([undefined])
    plant.logIn('other').publish(right, 'foreign')
    pump.publish(wrong, 'wrong').publish(right, 'right')
    expect(plant.outcomes(command)).toEqual(['answered right'])
  })

  test.each([
    '$SYS/a',
    '$share/g/a',
    '$tenant/north/a',
    '$dlq/a',
    '$queue/a',
    '$delayed/5/a',
    '$tx/1/a',
    '$command/answer',
    '$%u/a',
  ])('%s is refused', (topic) => {
    expect(() => new Plant().command('on', { topic })).toThrow(/^topic: /)
    expect(() => new Plant().command('on', { answerTopic: topic })).toThrow(/^answerTopic: /)
  })

  test('a device of a tenant has no topics with $', () => {
    expect(() => new Plant({ pump: { tenant: 'north' } }).command('on', { topic: '$aws/a' })).toThrow(/tenant/)
  })

  test('a message that two answer topics match is no success for either', () => {
    const plant = new Plant()
    const pump = plant.connect().subscribe('set/pump', 0)
    const commands = ['stat/+', 'stat/a'].map((answerTopic) => plant.command('get', { answerTopic }))
    pump.publish('stat/a', '1').publish('stat/a', '2')
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual([
      'answered 2 ambiguous-answer',
      'answered 1 ambiguous-answer',
    ])
  })
})

describe('conditions', () => {
  test.each([
    ['payload.ok', '{"ok":true}', 'succeeded'],
    ['payload.ok', '{"ok":false}', 'failed'],
    ['payload.ok', '{"ok":"no"}', 'failed'],
    ['payload.ok', '{}', 'failed'],
    ['payload.ok', 'busy', 'failed'],
    ['payload.ok', JSON.stringify({ log: 'x'.repeat(100_000), ok: true }), 'succeeded'],
    ['levels[0] == "result" && text == "done"', 'done', 'succeeded'],
  ] as const)('succeedsIf %s, case %#', (succeedsIf, answer, result) => {
    for (const correlates of [false, true]) {
      const plant = new Plant()
      const pump = plant.connect().subscribe('set/pump', 1)
      const command = plant.command('on', { answerTopic, succeedsIf })
      const { correlationData } = messagesOf(pump)[0]!.properties!
      pump.publish(answerTopic, answer, correlates ? { properties: { correlationData } } : {})
      expect(plant.broker.commands.countsOf(command)).toMatchObject({
        states: { answered: 1 },
        results: { [result]: 1 },
      })
    }
  })

  test('answerIf assigns answers that come in any order, and the commands do not wait for each other', () => {
    const plant = new Plant()
    const pump = plant.connect({}, 4).subscribe('set/pump', 1)
    const commands = ['payload.id == 1', 'payload.id == 2', undefined].map((answerIf) =>
      plant.command('get', { answerTopic, answerIf }),
    )
    expect(acknowledge(pump)).toHaveLength(3)
    for (const text of ['{"id":2}', 'plain', '{"id":3}', '{"id":1}']) pump.publish(answerTopic, text)
    expect(commands.flatMap((one) => plant.outcomes(one))).toEqual([
      'answered {"id":1}',
      'answered {"id":2}',
      'answered plain',
    ])
  })

  test.each<[Partial<CommandDraft>, RegExp]>([
    [{ answerIf: 'payload.' }, /^answerIf: it is not a valid/],
    [{ succeedsIf: '' }, /^succeedsIf: it is not a valid/],
    [{ succeedsIf: 'topic' }, /^succeedsIf: .*bool/],
    [{ succeedsIf: 'user == "a"' }, /^succeedsIf: .*variables/],
  ])('%o is refused', (more, fault) => {
    expect(() => new Plant().command('on', { answerTopic, ...more })).toThrow(fault)
  })
})

test.each([
  [{ amount: 2, isPercent: false }, 4],
  [{ amount: 25, isPercent: true }, 6],
  [{ amount: 6, isPercent: false }, 10],
])('a roll-out with the limit %o, in which every second device fails, reaches %i of 10', (stopAfter, expected) => {
  const plant = new Plant()
  const pumps = Array.from({ length: 10 }, (_, at) => plant.logIn(`pump-${at}`, 'pump').subscribe('set/pump', 0))
  plant.command('update', { answerTopic, succeedsIf: 'payload == 1', stopAfter, devicesPerMinute: 60 })
  let reached = 0
  for (let step = 0; step < 30; step++) {
    for (const pump of pumps) if (payloadsOf(pump).length > 0) pump.publish(answerTopic, String(++reached % 2))
    plant.advance(500)
  }
  expect([reached, plant.broker.commands.stopped.length]).toEqual([expected, Number(expected < 10)])
})
