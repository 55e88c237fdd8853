import { describe, expect, test, vi } from 'vitest'
import type { CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { acknowledge, messagesOf, payloadsOf, Plant, puback } from './kit.ts'

const limit = (amount: number, isPercent = false): Partial<CommandDraft> => ({ stopAfter: { amount, isPercent } })
const update = { topic: 'set/%c', answerTopic: 'result/%c', succeedsIf: 'payload == 1' }

/** The devices `p0`, `p1`, ... are connected. */
function start(size: number, qos: 0 | 1 = 1) {
  const plant = new Plant()
  const wake = (at: number): InProcessClient => plant.logIn(`p${at}`, 'pump').subscribe(`set/p${at}`, qos)
  const pumps = Array.from({ length: size }, (_, at) => wake(at))
  /** The devices that get a command in this time, and acknowledge it. */
  const reached = (ms = 500): number[] => {
    plant.advance(ms)
    return pumps.flatMap((pump, at) => (acknowledge(pump).length > 0 ? [at] : []))
  }
  const answer = (at: number, text = '1'): void => void pumps[at]!.publish(`result/p${at}`, text)
  return { plant, pumps, wake, reached, answer, commands: plant.broker.commands }
}

describe('a limit of failures with an expected answer', () => {
  test.each([
    [limit(1), [1, 2, 4, 8, 15]],
    [limit(10, true), [3, 6, 12, 9, 0]],
  ])('%j doubles the reach of a good update with each round', (stopAfter, expected) => {
    const { plant, reached, answer } = start(30)
    plant.command('good', { ...update, ...stopAfter })
    expect(expected.map(() => reached().map((at) => answer(at)).length)).toEqual(expected)
  })

  test('keeps a deadly update from the others, and reports that it stands still', () => {
    const { plant, pumps, reached, commands } = start(10)
    const command = plant.command('deadly', { ...update, ...limit(3) })
    expect(reached().map((at) => pumps[at]!.close())).toHaveLength(3)
    expect([reached(28_000), commands.stalls]).toEqual([[], []])
    expect([reached(3000), commands.stalls]).toEqual([[], [{ command, cause: 'stage' }]])
    expect(plant.outcomes(command).filter((outcome) => outcome === 'waiting rate')).toHaveLength(7)
    commands.cancel(command.id)
    expect(commands.stalls).toEqual([])
  })

  test('begins a stage only when each device of the last one has a result', () => {
    const { plant, reached, answer } = start(10)
    plant.command('update', { ...update, ...limit(3) })
    const [bad, good, slow] = reached()
    answer(bad!, '0')
    expect(reached()).toEqual([])
    answer(good!)
    expect(reached()).toEqual([])
    answer(slow!)
    expect(reached()).toHaveLength(6)
  })

  test('sends nothing before the turn is durable, and passes on the turn of a device that has left by then', () => {
    const { plant, pumps, reached } = start(2)
    const waiting: (() => void)[] = []
    const sync = vi.spyOn(plant.broker.parts.store, 'whenDurable').mockImplementation((_, then) => waiting.push(then))
    const command = plant.command('update', { ...update, ...limit(1) })
    expect(reached()).toEqual([])
    const first = [0, 1].find((index) => plant.broker.commands.admissions.isReserved({ command, index }))!
    const { id } = plant.broker.commands.nameOf({ command, index: first })!
    pumps[Number(id.slice(1))]!.close()
    sync.mockRestore()
    for (const then of waiting) then()
    expect(reached()).toHaveLength(1)
    plant.broker.commands.cancel(command.id)
    expect(plant.outcomes(command)[first]).toBe('cancelled rate')
  })

  test('returns an unused turn again if the leader has not answered', () => {
    const { plant, pumps, reached, commands } = start(2)
    const ask = commands.admissions.ask.bind(commands.admissions)
    let lost = 0
    vi.spyOn(commands.admissions, 'ask').mockImplementation((request, then) => {
      if (request.returned.length > 0 && lost++ === 0) return then(undefined)
      ask(request, (turns = []) => {
        const leaving =
          lost === 0 && turns[0] && commands.nameOf({ command: commands.get(request.id)!, index: turns[0][0] })
        if (leaving) pumps[Number(leaving.id.slice(1))]!.close()
        then(turns)
      })
    })
    plant.command('update', { ...update, ...limit(1) })
    expect([reached().length, lost]).toEqual([1, 2])
  })

  test('counts each device behind a gateway', () => {
    const plant = new Plant({ pump: {} }, { topics: [new DeviceTopic('z/%d')] })
    const hub = plant.logIn('hub', 'pump').subscribe('z/+/set', 1)
    for (let at = 0; at < 10; at++) hub.publish(`z/s${at}`, 'state')
    plant.advance(6000)
    plant.command('update', { topic: 'z/%d/set', answerTopic: 'z/%d/done', ...limit(2) }, ({ id }) => id !== 'hub')
    const rounds = [0, 1, 2].map(() => {
      plant.advance(500)
      const messages = messagesOf(hub)
      for (const message of messages) puback(hub, message)
      for (const { topic } of messages) hub.publish(topic.replace('set', 'done'), '1')
      return messages.length
    })
    expect(rounds).toEqual([2, 4, 4])
  })
})

describe('the time for an answer', () => {
  test.each([
    [1, true, 'acknowledged no-answer'],
    [0, false, 'sent no-answer'],
  ] as const)('fails a silent device (QoS %i, PUBACK %s), which stops the roll-out', (qos, acknowledges, outcome) => {
    const { plant, pumps, commands } = start(3, qos)
    const command = plant.command('update', { ...update, ...limit(1), answerWithinSeconds: 10 })
    plant.advance(200)
    expect(pumps.flatMap(acknowledges ? acknowledge : payloadsOf)).toHaveLength(1)
    plant.advance(9500)
    expect(commands.stopped).toEqual([])
    plant.advance(2000)
    expect(plant.outcomes(command).sort()).toEqual([outcome, 'cancelled rate', 'cancelled rate'].sort())
    expect(commands.stopped).toEqual([command])
  })

  test('begins when a sleeping device gets the command', () => {
    const { plant, pumps, wake } = start(1)
    pumps[0]!.close()
    const command = plant.command('update', { ...update, answerWithinSeconds: 5 })
    plant.advance(20_000)
    const pump = wake(0)
    acknowledge(pump)
    plant.advance(4000)
    expect(plant.outcomes(command)).toEqual(['acknowledged'])
    plant.advance(3000)
    expect(plant.outcomes(command)).toEqual(['acknowledged no-answer'])
  })

  test('does not run without PUBACK and a limit of failures, so a device that sleeps with its connection open gets the command at its wake', () => {
    const { plant, wake } = start(1)
    const command = plant.command('update', { ...update, answerWithinSeconds: 5 })
    plant.advance(20_000)
    expect(plant.outcomes(command)).toEqual(['sent'])
    const pump = wake(0)
    expect(acknowledge(pump)).toEqual(['update'])
    plant.advance(4000)
    expect(plant.outcomes(command)).toEqual(['acknowledged'])
    plant.advance(3000)
    expect(plant.outcomes(command)).toEqual(['acknowledged no-answer'])
  })

  test('holds a roll-out back for a device without PUBACK, which gets the command at its wake', () => {
    const { plant, pumps, wake, reached, answer, commands } = start(10)
    const command = plant.command('update', { ...update, ...limit(1), answerWithinSeconds: 10 })
    answer(reached()[0]!)
    plant.advance(500)
    const [sleeper, second] = pumps.flatMap((pump, at) => {
      const [message] = messagesOf(pump)
      return message ? [{ at, message }] : []
    })
    plant.advance(9000)
    puback(pumps[second!.at]!, second!.message)
    plant.advance(3000)
    // This success leaves room for two more, but the silent device may have been broken by the command.
    answer(second!.at)
    expect(reached(32_000)).toEqual([])
    expect(commands.countsOf(command)).toMatchObject({
      statuses: { succeeded: 2, sent: 1, failed: 0, waiting: 7 },
      reasons: { 'no-acknowledgement': 1 },
    })
    expect([commands.stopped, commands.stalls]).toEqual([[], [{ command, cause: 'unknown' }]])
    // A device that the command restarts before its PUBACK must not let the roll-out continue.
    expect(payloadsOf(wake(sleeper!.at))).toEqual(['update'])
    expect(reached(6000)).toEqual([])
    expect(acknowledge((pumps[sleeper!.at] = wake(sleeper!.at)))).toEqual(['update'])
    answer(sleeper!.at)
    expect(reached()).toHaveLength(4)
  })

  test('needs an expected answer', () => {
    expect(() => start(1).plant.command('update', { answerWithinSeconds: 5 })).toThrow(/^answerWithin: /)
  })
})

test.each([
  ['a rate', { devicesPerMinute: 30 }],
  ['a rate and a limit', { devicesPerMinute: 30, ...update, ...limit(1) }],
])('with %s, devices that wake briefly in any order get the command while there is room', (_, draft) => {
  const { plant, pumps, wake } = start(8)
  for (const pump of pumps) pump.close()
  plant.command('update', { topic: 'set/%c', ...draft })
  const got = [7, 2, 5, 0, 6, 1, 4, 3].flatMap((at) => {
    const pump = wake(at)
    plant.advance(200)
    const payloads = acknowledge(pump)
    pump.publish(`result/p${at}`, '1')
    pump.close()
    plant.advance(2000)
    return payloads
  })
  expect(got).toHaveLength(8)
})

test('a command without a rate or a bound asks for no turn', () => {
  const { plant, reached, commands } = start(3)
  const ask = vi.spyOn(commands.admissions, 'ask')
  plant.command('off', { topic: 'set/%c', ...limit(1) })
  expect([reached(), ask.mock.calls]).toEqual([[0, 1, 2], []])
})
