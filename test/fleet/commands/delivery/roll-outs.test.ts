import { describe, expect, test, vi } from 'vitest'
import { stagesOf } from '../../../../src/admin/commands/stages.ts'
import { finish } from '../../../../src/base/util/steps.ts'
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
    [{ ...limit(2), maxInProgress: 7 }, [2, 4, 7, 7, 7, 3]],
    [{ ...limit(20), maxInProgress: 12 }, [12, 12, 6]],
    [{ maxInProgress: 14 }, [14, 14, 2]],
  ])('%j sends a good update in stages of %j', (stopAfter, expected) => {
    const { plant, reached, answer, commands } = start(30)
    const command = plant.command('good', { ...update, ...stopAfter })
    expect(expected.map(() => reached().map((at) => answer(at)).length)).toEqual(expected)
    expect(finish(stagesOf(commands, command))!.map(({ size }) => size)).toEqual(expected.filter(Boolean))
  })

  test('lists a bounded number of stages, with the status of each device', () => {
    const { plant, reached, answer, commands } = start(100)
    const command = plant.command('update', { ...update, ...limit(5), maxInProgress: 1 })
    for (let stage = 0; stage < 40; stage++) answer(reached()[0]!, stage === 38 ? '0' : '1')
    reached()
    const stages = finish(stagesOf(commands, command))!
    expect([stages.length, stages.reduce((sum, { size }) => sum + size, 0)]).toEqual([50, 100])
    expect([stages[0], ...stages.slice(22, 26), stages.at(-1)]).toMatchObject(
      [{ succeeded: 17 }, { failed: 1 }, { succeeded: 1 }, { delivered: 1 }, { waiting: 1 }, { waiting: 35 }].map(
        (statuses) => ({ statuses }),
      ),
    )
  })

  test.each([30, undefined])('keeps a late answer in its stage (answer within %s s)', (answerWithinSeconds) => {
    const { plant, reached, answer, commands } = start(21)
    const command = plant.command('update', { ...update, ...limit(3), answerWithinSeconds })
    const [late, ...others] = reached()
    for (const at of others) answer(at)
    plant.advance((answerWithinSeconds ?? 600) * 1000)
    for (const size of [6, 12]) expect(reached(3000).map((at) => answer(at))).toHaveLength(size)
    plant.advance(1000)
    answer(late!, '0')
    const stages = finish(stagesOf(commands, command))!
    expect(stages.map(({ size, statuses }) => `${statuses.failed}/${size}`)).toEqual(['1/3', '0/6', '0/12'])
  })

  test('lets whoever wakes fill a stage, and raises no alarm while the others sleep', () => {
    const { plant, pumps, wake, reached, answer, commands } = start(20)
    for (const pump of pumps.slice(2)) pump.close()
    plant.command('good', { ...update, ...limit(3) })
    expect(reached().map((at) => answer(at))).toHaveLength(2)
    expect([reached(60_000), commands.stalls]).toEqual([[], []])
    for (let at = 10; at < 20; at++) pumps[at] = wake(at)
    expect([0, 1, 2].map(() => reached().map((at) => answer(at)).length)).toEqual([1, 6, 3])
  })

  test('without a time for answers, waits ten minutes for a silent device, which then counts against the limit', () => {
    const { plant, reached, answer, commands } = start(30)
    const command = plant.command('update', { ...update, ...limit(2) })
    const answerAllButOne = (devices: number[]): number => devices.slice(1).map((at) => answer(at)).length + 1
    expect(answerAllButOne(reached())).toBe(2)
    expect(reached(590_000)).toEqual([])
    expect(answerAllButOne(reached(15_000))).toBe(4)
    expect([reached(640_000), commands.stalls]).toEqual([[], [{ command, cause: 'unknown' }]])
    expect(commands.resume(command.id)).toBeUndefined()
    expect([0, 1].map(() => reached().map((at) => answer(at)).length)).toEqual([2, 4])
    expect(commands.countsOf(command).statuses.failed).toBe(0)
  })

  test('does not take a reservation whose return was lost for a sent command', () => {
    const { plant, pumps, wake, reached, commands } = start(2)
    for (const pump of pumps) pump.close()
    const command = plant.command('update', { ...update, ...limit(1), answerWithinSeconds: 5 })
    commands.admissions.ask({ id: command.id, wanted: [0], returned: [] }, () => {})
    plant.advance(40_000)
    expect(plant.outcomes(command)[0]).toBe('waiting rate')
    for (const at of [0, 1]) pumps[at] = wake(at)
    expect(reached().map((at) => `p${at}`)).toEqual([commands.nameOf({ command, index: 0 })!.id])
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

  test.each([
    ['waits for devices whose gateway alone has acknowledged', undefined, 0, 4],
    ['fails devices behind a gateway that fall silent after a progress report', '2', 2, 0],
  ])('%s', (_, report, failed, nextStage) => {
    const plant = new Plant({ pump: {} }, { topics: [new DeviceTopic('z/%d')] })
    const hub = plant.logIn('hub', 'pump').subscribe('z/+/set', 1)
    for (let at = 0; at < 6; at++) hub.publish(`z/s${at}`, 'state')
    plant.advance(6000)
    const draft = { ...update, topic: 'z/%d/set', answerTopic: 'z/%d/done', failsIf: 'payload == 0', ...limit(2) }
    const command = plant.command('update', { ...draft, answerWithinSeconds: 5 }, ({ id }) => id !== 'hub')
    plant.advance(500)
    const messages = messagesOf(hub)
    const answer = (text: string): void => {
      for (const { topic } of messages) hub.publish(topic.replace('set', 'done'), text)
    }
    for (const message of messages) puback(hub, message)
    if (report) answer(report)
    plant.advance(10_000)
    expect([plant.broker.commands.countsOf(command).statuses.failed, messagesOf(hub)]).toEqual([failed, []])
    answer('1')
    plant.advance(3000)
    expect(messagesOf(hub)).toHaveLength(nextStage)
  })
})

describe('pause and resume', () => {
  test.each([
    ['no limit', { topic: 'set/%c' }, 4],
    ['a rate', { topic: 'set/%c', devicesPerMinute: 600 }, 4],
    ['stages', { ...update, ...limit(3) }, 2],
  ])('a pause holds back first copies and repeats of a command with %s', (_, draft, expected) => {
    const { plant, pumps, wake, reached, commands } = start(4)
    for (const pump of pumps.slice(1)) pump.close()
    const command = plant.command('update', draft)
    plant.advance(500)
    expect([payloadsOf(pumps[0]!), commands.pause(command.id)]).toEqual([['update'], undefined])
    for (const at of pumps.keys()) pumps[at] = wake(at)
    expect([reached(60_000), commands.stalls]).toEqual([[], []])
    expect(commands.pauseStateOf(command)).toEqual({ paused: true, resumable: true })
    expect([commands.resume(command.id), commands.resume(command.id)]).toEqual([
      undefined,
      'it is neither paused nor stopped',
    ])
    expect(reached().filter((at) => expected === 4 || at > 0)).toHaveLength(expected)
  })

  test.each([false, true])(
    'a stopped rollout restarts small, and stops after as many further failures (busy senders: %s)',
    (isBusy) => {
      const { plant, reached, answer, commands } = start(30)
      if (isBusy) plant.command('unsubscribed', { topic: 'other/%c' })
      plant.advance(6000)
      const command = plant.command('update', { ...update, ...limit(2) })
      const round = (failures: number): number =>
        reached(3000).map((at, n) => answer(at, n < failures ? '0' : '1')).length
      expect([round(0), round(3), round(0), commands.stopped]).toEqual([2, 4, 0, [command]])
      expect(commands.countsOf(command).statuses).toMatchObject({ succeeded: 3, failed: 3, 'not-sent': 24 })
      expect([commands.resume(command.id), commands.stopped]).toEqual([undefined, []])
      expect([round(1), round(0), round(1), round(0), commands.stopped]).toEqual([2, 4, 8, 0, [command]])
      expect(
        finish(stagesOf(commands, command))!
          .map(({ size, statuses }) => `${statuses.failed}/${size}`)
          .join(' '),
      ).toBe('0/2 3/4 1/2 0/4 1/8 0/10')
    },
  )

  test('a resume reaches the devices behind a gateway', () => {
    const plant = new Plant({ pump: {} }, { topics: [new DeviceTopic('z/%d')] })
    const hub = plant.logIn('hub', 'pump').subscribe('z/+/set', 1)
    for (let at = 0; at < 4; at++) hub.publish(`z/s${at}`, 'state')
    plant.advance(6000)
    const draft = { ...update, topic: 'z/%d/set', answerTopic: 'z/%d/done', ...limit(1) }
    const { id } = plant.command('update', draft, (device) => device.id !== 'hub')
    const round = (answer: string): number => {
      plant.advance(3000)
      const messages = messagesOf(hub)
      for (const message of messages) puback(hub, message)
      for (const { topic } of messages) hub.publish(topic.replace('set', 'done'), answer)
      return messages.length
    }
    expect([round('0'), round('1'), plant.broker.commands.resume(id), round('1'), round('1')]).toEqual([
      1,
      0,
      undefined,
      1,
      2,
    ])
  })

  test('a resume does not undo a retained message from the time of the stop', () => {
    const { plant, pumps, reached, answer, commands } = start(2)
    const command = plant.command('update', { ...update, ...limit(1) })
    const [first] = reached()
    answer(first!, '0')
    plant.advance(3000)
    pumps[first!]!.send({
      cmd: 'publish',
      topic: `set/p${1 - first!}`,
      payload: 'newer',
      qos: 0,
      dup: false,
      retain: true,
    })
    expect(payloadsOf(pumps[1 - first!]!)).toEqual(['newer'])
    commands.resume(command.id)
    expect([reached(), plant.outcomes(command).sort()]).toEqual([[], ['answered 0 error-answer', 'refused superseded']])
  })

  test.each(['cancellation', 'expiry'])('a stop becomes final with the %s', (ending) => {
    const { plant, reached, answer, commands } = start(3)
    const command = plant.command('update', { ...update, ...limit(1), expiresSeconds: 60 })
    answer(reached()[0]!, '0')
    const isOver = vi.fn<() => void>()
    commands.whenFinished(command, isOver, true)
    plant.advance(5000)
    expect([commands.pauseStateOf(command).resumable, isOver.mock.calls.length]).toEqual([true, 0])
    if (ending === 'cancellation') commands.cancel(command.id)
    plant.advance(ending === 'expiry' ? 60_000 : 3000)
    expect([commands.pauseStateOf(command).resumable, isOver.mock.calls.length]).toEqual([false, 1])
    expect([commands.resume(command.id), commands.pause(command.id)].join()).toMatch(
      ending === 'expiry' ? /^it has expired;.*,it has expired$/ : /^it stopped .*cancelled;.*,it stopped .*cancelled$/,
    )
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
