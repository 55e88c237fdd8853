import type { IPublishPacket } from 'mqtt-packet'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Command, CommandDraft } from '../../../../src/fleet/commands/command.ts'
import type { RecipientReason, RecipientState } from '../../../../src/fleet/commands/states.ts'
import { StoredCommand } from '../../../../src/fleet/commands/stored-command.ts'
import type { DeviceName } from '../../../../src/fleet/devices/device.ts'
import { deviceKey } from '../../../../src/fleet/devices/keys.ts'
import { textCodec } from '../../../../src/store/tables/codecs.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import { MiB } from '../../../../src/base/util/units.ts'
import { dayMs, Site } from '../../devices/kit.ts'
import { InProcessBroker } from '../../../support/in-process-broker.ts'
import { draftOf, fleet, offer, send, setOf, shown, sleeping } from './kit.ts'

const pump = sleeping('pump')
const keysOf = (device: DeviceName) => ({ key: deviceKey(device) })
const withKey = (fingerprint: string) => ({ idempotency: { key: 'k', fingerprint } })

/** @param limitBytes 128 MiB leave 4 MiB to the commands */
function start(limitBytes = Infinity, site = new Site()) {
  const { broker, store } = site
  const table = store.table('commands', textCodec)
  const writes = vi.spyOn(table, 'set')
  vi.spyOn(broker.parts.memory, 'limitBytes', 'get').mockReturnValue(limitBytes)
  const watch = () => {
    const watcher = site.client('watcher', { keepalive: 0 }).subscribe('$events/command/#')
    watcher.discardPackets()
    return () =>
      (watcher.takePackets() as IPublishPacket[]).map(({ topic, payload }) => ({
        topic,
        ...(JSON.parse(String(payload)) as { state: string; reason: string | null; result: string }),
      }))
  }
  const restart = () => {
    const next = new InProcessBroker({ store })
    finish(next.broker.commands.restore())
    return next
  }
  return { site, broker, commands: broker.commands, table, writes, watch, restart }
}

type Step = 'cancel' | 'expire' | `${RecipientState}${'' | ` ${RecipientReason}`}`

test.each<[Step[], expectsAnswer: boolean, string]>([
  [[], false, 'waiting offline open'],
  [['waiting not-subscribed'], false, 'waiting not-subscribed open'],
  [['waiting not-subscribed', 'waiting'], false, 'waiting offline open'],
  [['waiting not-permitted', 'expire'], false, 'expired not-permitted failed'],
  [['sent', 'waiting busy'], false, 'sent - open'],
  [['sent', 'expire'], false, 'expired no-acknowledgement failed'],
  [['sent qos-0', 'sent', 'expire'], false, 'sent qos-0 unconfirmed'],
  [['sent', 'acknowledged', 'sent', 'cancel'], false, 'acknowledged - succeeded'],
  [['cancel', 'sent', 'expire'], false, 'cancelled offline failed'],
  [['sent', 'cancel', 'acknowledged'], false, 'acknowledged - succeeded'],
  [['refused too-large'], false, 'refused too-large failed'],
  [['acknowledged'], true, 'acknowledged - open'],
  [['sent', 'cancel', 'acknowledged'], true, 'acknowledged - open'],
  [['acknowledged', 'expire'], true, 'acknowledged no-answer failed'],
  [['sent qos-0', 'expire'], true, 'sent no-answer failed'],
])('%j (answer: %s) gives "%s", at once and when it is stored, with one event', (steps, expectsAnswer, expected) => {
  const { site, broker, commands, watch } = start()
  const events = watch()
  const command = send(broker, [pump], { expectsAnswer })
  for (const step of steps) {
    site.nowMs += step === 'expire' ? 60_000 : 1
    if (step === 'cancel') commands.cancel(command.id)
    else if (step !== 'expire')
      commands.advance({ command, index: 0 }, ...(step.split(' ') as [RecipientState, RecipientReason?]))
  }
  expect(shown(broker, command)).toEqual([expected])
  const counts = commands.countsOf(command)
  site.advance(5000)
  expect([shown(broker, command), commands.countsOf(command)]).toEqual([[expected], counts])
  const isOpen = expected.endsWith('open')
  expect([commands.hasOpen, commands.openFor(keysOf(pump)).length, counts.results.open]).toEqual([
    isOpen,
    +isOpen,
    +isOpen,
  ])
  const published = events().map(({ state, reason, result }) => `${state} ${reason ?? '-'} ${result}`)
  expect(published).toEqual(isOpen ? [] : [expected])
})

test.each<[Partial<CommandDraft>, RegExp]>([
  [{ topic: 'a/+' }, /^topic: .*wildcard/],
  [{ topic: '' }, /^topic: /],
  [{ topic: '$SYS/%c' }, /^topic: .*"\$"/],
  [{ topic: '%c'.repeat(100) }, /^topic: .*too long/],
  [{ answerTopic: 'a#' }, /^answerTopic: /],
  [{ topic: '%u' }, /^topic: no device can receive/],
  [{ payload: Buffer.alloc(256 * 1024 + 1) }, /^payload: /],
  [{ devicesPerMinute: 1 }, /^devicesPerMinute: .* at least 61s/],
])('invalid draft %#: %s', (more, text) => {
  const { broker, table } = start()
  const devices = ['a', 'b'].map((id) => sleeping(id, { user: undefined }))
  expect(offer(broker, devices, more)).toEqual({ kind: 'invalid', text: expect.stringMatching(text) as string })
  expect(table.size).toBe(0)
})

test('a name that does not fit the topic is refused at once, unless the client id is not known yet', () => {
  const { site, broker, watch } = start()
  const events = watch()
  const command = send(broker, [sleeping('a/b'), sleeping('c/d', { mayHaveAnyId: true })])
  expect(shown(broker, command)).toEqual(['refused bad-name failed', 'waiting offline open'])
  site.advance(2000)
  expect(events()).toMatchObject([{ topic: '$events/command/a%2Fb', reason: 'bad-name' }])
})

test('a device has its own recipients and those for any client of its user, the oldest first', () => {
  const { broker, commands } = start()
  const own = sleeping('one', { user: 'ann' })
  const others = [sleeping('ann'), sleeping('two', { user: 'ann' }), sleeping('one', { user: 'ann', tenant: 't' })]
  const sent = [own, sleeping('ann', { mayHaveAnyId: true }), own].map((to) => send(broker, [...fleet(300), to]))
  send(broker, others)
  expect(commands.openFor({ ...keysOf(own), anyClientKey: deviceKey(sleeping('ann')) })).toEqual(
    sent.map((command) => ({ command, index: 300 })),
  )
})

test('a new user with the name of a deleted one gets nothing', () => {
  const { broker, commands } = start(Infinity, new Site({ pump: {} }))
  const command = send(broker, [pump])
  broker.parts.accounts.remove('pump')
  const later = send(broker, [pump])
  expect(commands.openFor(keysOf(pump))).toEqual([{ command: later, index: 0 }])
  expect(shown(broker, command)).toEqual(['refused user-deleted failed'])
})

test('an answer ends the wait, is published, and is kept over a restart', () => {
  const { site, broker, commands, watch, restart } = start()
  const events = watch()
  const command = send(broker, [pump, sleeping('long')], { expectsAnswer: true })
  const [finished, abandoned] = [vi.fn<() => void>(), vi.fn<() => void>()]
  commands.whenFinished(command, finished)
  commands.whenFinished(command, abandoned)()
  for (const text of ['done', 'again']) commands.answered({ command, index: 0 }, Buffer.from(text))
  expect(finished).not.toHaveBeenCalled()
  commands.answered({ command, index: 1 }, Buffer.alloc(20_000, 0xff))
  expect([finished.mock.calls.length, abandoned.mock.calls.length]).toEqual([1, 0])
  const answers = [
    { payload: Buffer.from('done'), isCut: false },
    { payload: Buffer.alloc(16_384, 0xff), isCut: true },
  ]
  expect(commands.answerOf({ command, index: 0 })).toEqual(answers[0])
  site.advance(100)
  const [first, second] = events()
  expect(first).toEqual({
    topic: '$events/command/pump',
    event: 'command',
    command: command.id,
    id: 'pump',
    user: 'pump',
    status: 'succeeded',
    state: 'answered',
    result: 'succeeded',
    reason: null,
    answer: { payload: 'done', encoding: 'utf8', isCut: false },
    time: '1970-01-01T00:00:01.000Z',
  })
  expect(second).toMatchObject({ answer: { encoding: 'base64', isCut: true } })
  const next = restart().broker.commands
  expect(next.get(command.id)).toEqual(command)
  expect([0, 1].map((index) => next.answerOf({ command, index }))).toEqual(answers)
})

test('a client cannot publish the event of a command', () => {
  const { site, watch } = start()
  const events = watch()
  site.client('forger').publish('$events/command/pump', '{}')
  expect(events()).toEqual([])
})

test('two requests with one key give one command, also when their steps alternate', () => {
  const { site, broker, commands, table } = start()
  const slow = commands.submissions.accept(draftOf(withKey('a')), setOf(broker, fleet(600)))
  while (table.size === 0) slow.next()
  const command = send(broker, fleet(600), withKey('a'))
  expect([finish(slow), offer(broker, [], withKey('a'))]).toEqual([command, command])
  expect(commands.submissions.check(draftOf(withKey('b')))).toMatchObject({ kind: 'key-reused' })
  site.advance(100)
  expect([commands.latest(9), table.size]).toEqual([[command], 7])
})

test('a crash during the acceptance leaves nothing visible, and its rows are removed later', () => {
  const { broker, commands, table, restart } = start()
  const steps = commands.submissions.accept(draftOf(), setOf(broker, fleet(600)))
  while (table.size < 4) steps.next()
  const next = restart()
  expect([next.broker.commands.latest(9), next.broker.commands.hasOpen]).toEqual([[], false])
  next.suspend(600_000)
  next.advance(100)
  expect([table.size, next.broker.commands.bytes]).toEqual([0, 0])
})

test('many acknowledgements and a reconnect loop cause few writes, and an idle broker none', () => {
  const { site, broker, commands, writes } = start()
  site.advance(5000)
  expect(writes).not.toHaveBeenCalled()
  const command = send(broker, fleet(1024))
  writes.mockClear()
  for (let index = 1; index < 1024; index++) commands.advance({ command, index }, 'acknowledged')
  site.advance(100)
  expect(writes).toHaveBeenCalledTimes(4)
  for (let turn = 0; turn < 1000; turn++) {
    commands.advance({ command, index: 0 }, 'waiting', turn % 2 ? 'offline' : 'not-subscribed')
    site.advance(10)
  }
  expect(writes.mock.calls.length).toBeLessThanOrEqual(4 + 6)
})

test('a finished command is kept for a week after its last outcome', () => {
  const { site, broker, commands, table } = start()
  const command = send(broker, [pump], { expiresSeconds: 10 * 86_400 })
  site.suspend(9 * dayMs)
  commands.advance({ command, index: 0 }, 'acknowledged')
  site.advance(100)
  site.suspend(7 * dayMs - 1000)
  site.advance(100)
  expect(commands.get(command.id)).toBe(command)
  site.advance(1000)
  expect([commands.get(command.id), table.size, commands.bytes]).toEqual([undefined, 0, 0])
})

test('the oldest finished command gives way to a new one, and an open one never does', () => {
  const { site, broker, commands } = start(128 * MiB)
  const large = { payload: Buffer.alloc(256 * 1024) }
  const sent = [1, 2, 3, 4, 5].map(() => send(broker, [pump], large))
  expect(offer(broker, [pump], large)).toEqual({ kind: 'full', text: expect.stringContaining('cancel') as string })
  for (const at of [3, 1]) {
    commands.advance({ command: sent[at]!, index: 0 }, 'acknowledged')
    site.advance(100)
  }
  sent.push(send(broker, [pump], large))
  site.advance(100)
  expect(sent.map(({ id }) => commands.get(id) !== undefined)).toEqual([true, true, true, false, true, true])
})

test('an answer that has not arrived with its state does not show as cut', () => {
  const { broker, commands } = start()
  const recipient = { command: send(broker, [pump], { expectsAnswer: true }), index: 0 }
  commands.advance(recipient, 'answered')
  expect([commands.progressOf(recipient).state, commands.answerOf(recipient)]).toEqual(['answered', undefined])
})

test('answers without room are only in their events, and leave room for new commands', () => {
  const { site, broker, commands, watch } = start(128 * MiB)
  const command = send(broker, fleet(201), { expectsAnswer: true })
  const answer = (index: number): void => commands.answered({ command, index }, Buffer.alloc(16_384, 'x'))
  for (let index = 0; index < 199; index++) answer(index)
  site.advance(100)
  const events = watch()
  answer(199)
  site.advance(100)
  expect(commands.answerOf({ command, index: 199 })).toEqual({ payload: Buffer.alloc(0), isCut: true })
  expect(events()).toMatchObject([{ answer: { payload: 'x'.repeat(16_384), isCut: false } }])
  expect(offer(broker, fleet(1000))).toHaveProperty('id')
})

test('a full store refuses commands, and outcomes wait for it', () => {
  const { site, broker, commands, writes } = start()
  const command = send(broker, [pump])
  const full = vi.spyOn(broker.parts.store, 'full', 'get').mockReturnValue(true)
  writes.mockClear()
  expect(offer(broker, [pump])).toMatchObject({ kind: 'full', text: expect.stringContaining('disk') as string })
  commands.advance({ command, index: 0 }, 'acknowledged')
  site.advance(1000)
  expect([writes.mock.calls.length, shown(broker, command)]).toEqual([0, ['acknowledged - succeeded']])
  full.mockRestore()
  site.advance(100)
  expect(writes).toHaveBeenCalledOnce()
})

test('a large command is accepted in small steps, takes little memory, and expires in slices', () => {
  const { site, broker, commands } = start()
  const steps = commands.submissions.accept(draftOf(), setOf(broker, fleet(10_000)))
  let [count, step] = [1, steps.next()]
  for (; !step.done; count++) step = steps.next()
  const command = step.value as Command
  expect(count).toBeGreaterThan(100)
  expect(commands.bytes).toBeLessThan(10_000 * 90)
  const submitted = vi.spyOn(broker.publishing, 'submit').mockReturnValue(0)
  site.advance(60_000)
  expect([commands.countsOf(command).states.expired, commands.hasOpen]).toEqual([10_000, false])
  site.advance(1000)
  expect(submitted.mock.calls.length).toBeLessThan(1300)
  site.advance(2000)
  expect(submitted.mock.calls.length).toBe(10_000)
})

test.each(['cancelled', 'answered'])(
  'slow events of %s recipients are published in short steps, each once',
  (state) => {
    const { site, broker, commands, restart } = start()
    const { clock, store } = broker.parts
    const command = send(broker, fleet(300), { expectsAnswer: true })
    const submitted = vi.spyOn(broker.publishing, 'submit').mockReturnValue(0).mock.calls
    // Each event takes half a millisecond, as it does while V8 marks a large heap.
    const now = clock.now.bind(clock)
    vi.spyOn(clock, 'now').mockImplementation(() => now() + submitted.length / 2)
    const eventsPerFrame: number[] = []
    vi.spyOn(store, 'atomically').mockImplementation((changes) => {
      const before = submitted.length
      const result = changes()
      eventsPerFrame.push(submitted.length - before)
      return result
    })
    const answerOf = (index: number) => (state === 'answered' ? Buffer.from(`answer ${index}`) : undefined)
    let eventsWhenConfirmed
    if (state === 'cancelled') commands.cancel(command.id)
    else for (let index = 0; index < 300; index++) commands.answered({ command, index }, answerOf(index)!)
    commands.whenConfirmed(() => (eventsWhenConfirmed = submitted.length))
    site.advance(5000)
    expect(Math.max(...eventsPerFrame)).toBeLessThanOrEqual(16)
    expect([submitted.length, new Set(submitted.map(([, { topic }]) => topic.name)).size]).toEqual([300, 300])
    expect(eventsWhenConfirmed).toBe(state === 'answered' ? 300 : 0)
    const restored = restart().broker.commands
    expect(restored.countsOf(command).states).toMatchObject({ [state]: 300 })
    for (let index = 0; index < 300; index++)
      expect(restored.answerOf({ command, index })?.payload).toEqual(answerOf(index))
  },
)

test('one sender cannot fill the memory, and gets its share back when its commands end', () => {
  const { site, broker, commands, restart } = start(128 * MiB)
  const of = (sender: string) => ({ sender, payload: Buffer.alloc(20_000) })
  let last = offer(broker, [pump], of('the token a'))
  while ('id' in last) last = offer(broker, [pump], of('the token a'))
  expect(last).toMatchObject({ kind: 'full', text: expect.stringContaining('to the token a, whose own') as string })
  for (let count = 0; count < 5; count++) send(broker, [pump], of('the user ann'))
  const next = restart().broker
  vi.spyOn(next.parts.memory, 'limitBytes', 'get').mockReturnValue(128 * MiB)
  expect(offer(next, [pump], of('the token a'))).toMatchObject({ kind: 'full' })
  for (const { id, sender } of commands.latest(Infinity)) if (sender === 'the token a') commands.cancel(id)
  site.advance(5000)
  for (let count = 0; count < 50; count++) send(broker, [pump], of('the token a'))
})

test('a page of the list looks only at its own commands', () => {
  const { site, broker, commands } = start()
  const sent = Array.from({ length: 300 }, (_, at) =>
    send(broker, [pump], { expiresSeconds: at % 3 ? 1 : 30 * 86_400 }),
  )
  site.advance(5000)
  site.suspend(8 * dayMs)
  site.advance(1000)
  const kept = sent.filter((_, at) => at % 3 === 0).reverse()
  const looks = vi.spyOn(StoredCommand.prototype, 'isInUse', 'get')
  onTestFinished(() => looks.mockRestore())
  expect([commands.size, commands.latest(5, kept[49]!.id)]).toEqual([100, kept.slice(50, 55)])
  expect(looks.mock.calls.length).toBeLessThanOrEqual(15)
  expect(commands.latest(Infinity)).toEqual(kept)
})

test('a question that has expired without its answer leaves the index after a minute', () => {
  const { site, broker, commands } = start()
  const command = send(broker, [pump], { expectsAnswer: true, expiresSeconds: 1 })
  send(broker, [sleeping('other')], { expiresSeconds: 1000 })
  commands.advance({ command, index: 0 }, 'acknowledged')
  site.advance(60_000)
  const { bytes } = commands
  expect(commands.lateFor(keysOf(pump))).toEqual([{ command, index: 0 }])
  site.advance(2000)
  expect([commands.lateFor(keysOf(pump)), commands.bytes < bytes, commands.get(command.id)]).toEqual([
    [],
    true,
    command,
  ])
})
