import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import { reasonSentence, recipientReasons } from '../../src/fleet/commands/states.ts'
import { PasswordPool } from '../../src/base/platform/passwords/password-pool.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import type { CommandItem } from '../../src/admin/api/commands.ts'
import { progressText } from '../../src/cli/commands/commands/text.ts'
import { AuthFiles } from '../support/auth.ts'
import { as, logInAt, passwordLine } from '../node/kit.ts'
import { started } from './started.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { cells, startAdministered } from './administered.ts'
import { type Given, godwit } from './godwit.ts'

const containing = (text: string): unknown => expect.stringContaining(text)
const off = ['-t', 'd/%c/set', '-m', 'off']

/** `pump` has subscribed with QoS 1, `lamp` with QoS 0, and `deaf` not at all. */
async function fleet() {
  const broker = await startAdministered({ config: { durability: 'memory' } })
  const connect = (clientId: string) => RawClient.connect(broker, 5, { clientId })
  const [pump, lamp] = [await connect('pump'), await connect('lamp'), await connect('deaf')]
  await pump.subscribe('d/pump/set', 1)
  await lamp.subscribe('d/lamp/set', 0)
  return {
    pump,
    /** @returns the command as `pump` has got it */
    acknowledge: async () => {
      const packet = await pump.expect('publish')
      pump.send({ cmd: 'puback', messageId: packet.messageId! })
      return packet
    },
    stopped: () => broker.node.broker.commands.stopped.length,
    setSite: (id: string, site: string) => broker.run(['devices', 'set', id, `site=${site}`]),
    run: (...args: string[]) => broker.run(['commands', ...args]),
    start: (args: readonly string[], given?: Given) => broker.start(['commands', ...args], given),
  }
}

test('says which devices can answer without an answer topic', async () => {
  const { run } = await fleet()
  expect((await run('send', 'pump', ...off, '--answer')).err).toContain('MQTT 3.1.1 devices need --answer-topic')
})

test('sends, shows, lists and cancels a command, and sends it again where it was not sent', async () => {
  const { run, acknowledge } = await fleet()
  const file = new AuthFiles().write('payload', 'off\u001b')
  const send = ['send', '--all', '-t', 'd/%c/set', '-f', file, '--expires', '1h', '--rate', '60000', '--key', 'k']
  const sent = await run(...send)
  const id = sent.out.trim()
  expect(sent).toMatchObject({ code: 0, err: `command ${id} was accepted for 3 devices\n` })
  expect(await run(...send)).toMatchObject({ code: 0, out: sent.out, err: containing('already accepted') })
  expect((await acknowledge()).payload).toEqual(Buffer.from('off\u001b'))
  await expect
    .poll(async () => cells((await run('show', id)).out))
    .toEqual(
      expect.arrayContaining([
        ['payload', 'off\\u001b'],
        ['rate', '60,000 devices per minute'],
        ['waiting', '1'],
        ['sent', '1'],
        ['acknowledged', '1'],
        ['reason', containing('1 device: the device connected, but has no subscription')],
      ]),
    )
  const waiting = cells((await run('show', id, '--state', 'waiting', '--no-headers')).out)
  expect(waiting.map((row) => [row[0], row[4]])).toEqual([['deaf', containing('no subscription')]])
  expect(await run('cancel', id)).toMatchObject({ code: 0, err: containing('was cancelled: ') })
  const [, row] = cells((await run('ls')).out)
  expect(row).toEqual([
    id,
    containing('T'),
    'cancelled',
    '3',
    '0',
    '1',
    '1',
    '1',
    'd/%c/set',
    'all devices',
    '1 succeeded, 1 unconfirmed, 1 not sent (FAILED includes not sent)',
    '-',
  ])
  expect((await run('send', '--failed-in', id, ...off)).err).toContain('not sent, use --remaining-in')
  expect(JSON.parse((await run('send', '--remaining-in', id, ...off, '--json')).out)).toMatchObject({ total: 1 })
  expect(await run('show', 'other')).toMatchObject({ code: 4, err: containing('no command "other"') })
})

test('--wait prints the outcome or the answer, and exits with 0 only if all have succeeded', async () => {
  const { run, start, pump, acknowledge } = await fleet()
  const [one] = await Promise.all([run('send', 'pump', ...off, '--wait'), acknowledge()])
  expect(one).toMatchObject({ code: 0, out: '1 succeeded\n' })
  const [two] = await Promise.all([run('send', 'pump', 'lamp', ...off, '--wait'), acknowledge()])
  expect(two).toMatchObject({ code: 1, err: containing('a QoS 0 subscriber cannot acknowledge') })
  expect(two.err).not.toContain('[')

  const ask = async (more: readonly string[], given?: Given) => {
    const command = start(
      ['send', 'pump', ...off, '--answer-topic', 'd/%c/state', '--any-answer', '--wait', ...more],
      given,
    )
    await acknowledge()
    pump.publish('d/pump/state', 'is\u001boff')
    expect(await command.code).toBe(0)
    return command.out.text
  }
  expect(await ask([])).toBe('is\u001boff\n')
  expect(await ask([], { terminal: true })).toBe('is\\u001boff\n')
  expect(JSON.parse(await ask(['--json']))).toMatchObject({ finished: true, devices: [{ state: 'answered' }] })
})

test('a terminal shows a progress bar, and Ctrl-C ends only the wait', async () => {
  const { run, start } = await fleet()
  const send = ['send', 'deaf', ...off, '--key', 'k', '--wait']
  const command = start(send, { terminal: true })
  await command.err.until('[--------------------] 0 of 1: 1 waiting')
  command.signal('SIGINT')
  expect([await command.code, command.listening]).toEqual([130, 0])
  const id = /commands show (\S+)/.exec(command.err.text)![1]!
  expect(JSON.parse((await run('show', id, '--json')).out)).toMatchObject({ cancelled: null, finished: false })
  await run('cancel', id)
  expect(await run(...send)).toMatchObject({
    code: 1,
    out: '1 not sent\n',
    err: containing('was not sent to 1 device'),
  })
})

test('--dry-run counts the recipients, refuses what send refuses, and sends nothing', async () => {
  const { run, setSite } = await fleet()
  await setSite('pump', 'North')
  const dry = (...args: string[]) => run('send', ...args, ...off, '--dry-run')
  expect(await dry('--where', 'site!=North')).toEqual({
    code: 0,
    out: 'would send the command to 2 devices (2 connected), such as deaf on d/deaf/set\n',
    err: '',
  })
  expect(JSON.parse((await dry('pump', '--json')).out)).toMatchObject({ total: 1, example: { id: 'pump' } })
  expect(await dry('--group', 'fans')).toMatchObject({ code: 5, err: containing('no device matches') })
  for (const call of [dry('--where', 'site!=north'), run('send', '--where', 'site!=north', ...off)])
    expect(await call).toMatchObject({ code: 5, err: containing('--where: these devices have "North"') })
  expect((await run('ls', '--no-headers')).out).toBe('')
})

test('a terminal is asked before a command goes to a selection', async () => {
  const { run, start } = await fleet()
  for (const [args, input, code, isAsked] of [
    [['--all', ...off], 'n\n', 5, true],
    [['--all', ...off], 'y\n', 0, true],
    [['--all', ...off, '--yes'], '', 0, false],
    [['pump', 'lamp', ...off], '', 0, false],
    [['--all', '-t', 't', '-s'], 'off', 2, false],
  ] as const) {
    const command = start(['send', ...args], { terminal: true, input })
    expect([await command.code, command.err.text.includes('Send the command to 3 devices')]).toEqual([code, isAsked])
  }
  expect(cells((await run('ls', '--no-headers')).out)).toHaveLength(3)
})

test('an empty value keeps its meaning, with a warning', async () => {
  const { run, setSite } = await fleet()
  await setSite('pump', 'a,b=')
  for (const [args, total, warning] of [
    [['--where', 'site='], 2, 'site= is empty, which selects the devices without the attribute site'],
    [['--where', 'site!= ,site=a*'], 1, 'site!= is empty, which selects the devices with any value of'],
    [['--group', ''], 3, '--group is empty'],
    [['--where', 'site=a\\,b='], 1, undefined],
  ] as const) {
    const { out, err } = await run('send', ...args, ...off, '--json')
    expect(JSON.parse(out)).toMatchObject({ total })
    expect(/^warning: .*/.exec(err)?.[0]).toEqual(warning && containing(warning))
  }
})

test('an incomplete selection causes warnings, and fails --wait if devices are missing', async () => {
  const outcomes = { statuses: { succeeded: 2 }, states: { acknowledged: 2 }, results: { succeeded: 2 }, reasons: {} }
  const counts = { total: 2, connected: 2, warnings: [], incomplete: [], ...outcomes }
  let gaps = {}
  const server = createServer((_, response) =>
    response.end(JSON.stringify({ id: 'c', finished: true, ...counts, ...gaps })),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const token = new AuthFiles().write('token', 'a'.repeat(43))
  const admin = ['--admin', `127.0.0.1:${(server.address() as AddressInfo).port}`, '--token-file', token]
  const send = (more: readonly string[], given?: Given) =>
    godwit(['commands', 'send', '--all', ...off, ...admin, ...more], given)
  expect(await send(['--wait'])).toMatchObject({ code: 0, err: 'command c was accepted for 2 devices\n' })

  const warning = 'warning: Some are unknown.\n'
  gaps = { incomplete: ['Some are unknown.'], isMissingDevices: false }
  for (const more of [[], ['--dry-run'], ['--wait']])
    expect(await send(more)).toMatchObject({ code: 0, err: containing(warning) })
  expect((await send([], { terminal: true, input: 'n\n' })).err).toContain(`${warning}Send the command`)
  gaps = { ...gaps, isMissingDevices: true }
  expect((await send([])).code).toBe(0)
  const { code, out, err } = await send(['--wait'])
  expect([code, out]).toEqual([1, '2 succeeded\n'])
  expect(err).toMatch(/unknown.\n.*all recipients have succeeded, but the selection is incomplete\n$/)
})

test('a refusal names the flag', async () => {
  const { run } = await fleet()
  for (const [args, code, text] of [
    [['pump', 'pomp', ...off], 4, 'error: there is no device "pomp"'],
    [['--group', 'fans', ...off], 5, 'error: no device matches group=fans'],
    [['--failed-in', 'x', ...off], 4, 'error: --failed-in: there is no command'],
    [['pump', '-t', 'd/#', '-n'], 5, 'error: --topic: '],
    [['pump', ...off, '--answer-topic', 'a+'], 5, 'error: --answer-topic: '],
    [['pump', ...off, '--answer-topic', 'a'], 5, 'error: --answer-topic: a periodic report'],
    [['pump', ...off, '--any-answer'], 5, 'error: --any-answer: '],
    [['pump', ...off, '--stop-after-failures', '1'], 5, 'error: --stop-after-failures: a failure limit needs'],
  ] as const)
    expect(await run('send', ...args)).toMatchObject({ code, out: '', err: containing(text) })
})

test.each([
  [['send', ...off], 'select devices'],
  [['send', 'a', '--all', ...off], 'either device IDs'],
  [['send', 'a', '-t', 't'], 'specify a message'],
  [['send', 'a', '-m', 'x'], '--topic'],
  [['send', 'a', ...off, '--expires', '31d'], 'up to 30d'],
  [['show', 'a', '--csv'], '--status'],
])('%j is a usage error', async (args, text) => {
  expect(await godwit(['commands', ...args])).toMatchObject({ code: 2, err: containing(text) })
})

test('the bar counts all recipients that are no longer open', () => {
  const statuses = { succeeded: 480, waiting: 15, failed: 0, 'not-sent': 5 }
  expect(progressText({ total: 500, statuses, results: { open: 15 } } as CommandItem)).toBe(
    '[###################-] 485 of 500: 480 succeeded, 15 waiting, 5 not sent',
  )
})

test.each(['--id', '--user', '--group', '--tenant'])('a repeated %s is an error', async (flag) => {
  expect(await godwit(['commands', 'send', flag, 'a', flag, 'b', ...off])).toMatchObject({
    code: 2,
    err: containing('only once'),
  })
})

test('pause, send, --dry-run and show say that devices wait for a paused command', async () => {
  const { run } = await fleet()
  await run('send', 'deaf', ...off, '--name', 'firmware')
  expect((await run('pause', 'firmware')).err).toMatch(
    /warning: .*holds back all later commands on d\/%c\/set for the 1 device/,
  )
  const warning =
    /warning:? +1 device must wait for the earlier command "firmware", which is paused.*Resume or cancel.*another topic/
  expect((await run('send', '--all', ...off, '--dry-run')).err).toMatch(warning)
  expect((await run('send', '--all', ...off, '--name', 'off')).err).toMatch(warning)
  expect((await run('show', 'off')).out).toMatch(/warning\s+1 device must wait for the earlier command "firmware"/)
  await run('cancel', 'firmware')
  expect((await run('show', 'off')).out).not.toContain('warning')
})

test('a restore also warns of a stopped rollout, and a resume then names the restore', { tags: ['slow'] }, async () => {
  const broker = await startAdministered()
  for (const clientId of ['pump', 'lamp']) await RawClient.connect(broker, 5, { clientId })
  const id = (
    await broker.run(['commands', 'send', '--all', ...off, '--answer', '--stop-after-failures', '1'])
  ).out.trim()
  const { commands } = broker.node.broker
  commands.advance({ command: commands.get(id)!, index: 0 }, 'refused', 'refused-by-device')
  await new Promise<void>((resolve) => commands.whenConfirmed(resolve))
  expect(commands.stopped).toHaveLength(1)
  const backup = (await broker.run(['backup', 'create', temporaryFolder()])).out.trim()
  const data = temporaryFolder()
  expect((await godwit(['restore', backup, '--data', data])).err).toContain('has 1 open command,')
  const { node } = await startBroker({ data })
  expect(node.broker.commands.resume(id)).toContain('restored from a backup')
})

test('a restore cancels the commands that were open, and says so', { tags: ['slow'] }, async () => {
  const broker = await startAdministered()
  await RawClient.connect(broker, 5, { clientId: 'pump' })
  const send = async (): Promise<string> => (await broker.run(['commands', 'send', 'pump', ...off])).out.trim()
  await broker.run(['commands', 'cancel', await send()])
  const id = await send()
  const backup = (await broker.run(['backup', 'create', temporaryFolder()])).out.trim()
  const data = temporaryFolder()
  expect(await godwit(['restore', backup, '--data', data])).toMatchObject({
    code: 0,
    err: containing('has 1 open command,'),
  })
  // The second start no longer finds the mark of the restore.
  for (const _ of [1, 2]) {
    const { node } = await startBroker({ data })
    const { commands } = node.broker
    expect(commands.countsOf(commands.get(id)!)).toMatchObject({
      states: { cancelled: 1 },
      statuses: { unconfirmed: 1 },
      results: { unconfirmed: 1 },
      reasons: { restored: 1 },
    })
    await node.close()
  }
})

test('warns if the rules forbid a device to receive the topic', async () => {
  const hashing = vi.spyOn(PasswordPool.prototype, 'hash').mockImplementation((work) => blockingHasher.hash(work))
  onTestFinished(() => hashing.mockRestore())
  const user = { password: passwordLine('', 'x').slice(1, -1) }
  const users = new AuthFiles().write('users.yaml', JSON.stringify({ users: { pump: user, lamp: user } }))
  const rules = [
    { effect: 'allow', who: 'everybody', actions: ['subscribe', 'receive'], topics: ['sensors/%u/#'] },
    { effect: 'allow', who: { users: ['lamp'] }, actions: ['receive'], topics: ['devices/%u/#'] },
  ]
  const { run, port } = await started(
    `auth: { users: ${JSON.stringify(users)} }\npermissions: ${JSON.stringify(rules)}`,
  )
  const warning =
    'warning: The ACL rules do not allow 1 device to receive the command, such as pump on devices/pump/set.'
  for (const isConnected of [false, true]) {
    if (isConnected) await logInAt(Number(port), { ...as('pump', 'x'), clientId: 'pump' })
    for (const flag of ['--dry-run', '--yes']) {
      const send = async (topic: string) => (await run('commands', 'send', '--all', '-t', topic, '-n', flag)).err
      expect(await send('devices/%u/set')).toContain(warning)
      expect(await send('sensors/%u/set')).not.toContain('The ACL rules')
    }
  }
})

test('a roll-out stops itself, and sending to the remaining devices ends its alarm', async () => {
  const { run, start, pump, acknowledge, setSite, stopped } = await fleet()
  for (const [id, site] of Object.entries({ pump: '1.9', deaf: '1.2', lamp: '1.10' })) await setSite(id, site)
  const conditions = [
    '--answer-topic',
    'r',
    '--any-answer',
    '--succeeds-if',
    'payload.ok',
    '--stop-after-failures',
    '50%',
  ]
  const command = start(['send', '--where', 'site>1,site<v1.10', ...off, ...conditions, '--wait', '--json'])
  await acknowledge()
  pump.publish('r', '{"ok":false}')
  expect(await command.code).toBe(1)
  const sent = JSON.parse(command.out.text) as CommandItem
  expect([sent, stopped()]).toMatchObject([{ total: 2, stopped: true, reasons: { 'error-answer': 1 } }, 1])
  const failed = async (...flags: string[]) =>
    (await run('show', sent.id, '--result', 'failed', ...flags)).out.match(/^(deaf|pump)/gm)
  expect([await failed(), await failed('--without-remaining')]).toEqual([['deaf', 'pump'], ['pump']])
  expect(command.err.text).toMatch(/command failed for 1 device, and was not sent to 1: see .* --status failed\n$/)
  const onTerminal = async (...args: string[]) => {
    const shown = start(args, { terminal: true })
    await shown.code
    return shown.out.text
  }
  expect(await onTerminal('ls')).toMatch(/DEVICES +STATUS.* stopped +2 +1 failed, 1 not/s)
  expect(await onTerminal('show', sent.id)).toMatch(/^status +1 failed, 1 not sent$.*^devices +2\nreason/ms)
  expect(await onTerminal('show', sent.id, '--status', 'not-sent')).toMatch(/^DEVICE +STATUS .*\ndeaf +not sent /)
  // Scripts rely on the order of the columns in a pipe.
  expect(cells((await run('show', sent.id, '--status', 'failed')).out)).toEqual([
    ['DEVICE', 'STATE', 'RESULT', 'SINCE', 'WHY', 'USER', 'TENANT', 'ANSWER', 'STATUS', 'PROGRESS', 'RETRY'],
    [
      'pump',
      'answered',
      'failed',
      containing('T'),
      containing('condition'),
      '-',
      '-',
      '{"ok":false}',
      'failed',
      '-',
      '-',
    ],
  ])
  expect((await run('send', '--remaining-in', sent.id, ...off, '--dry-run')).out).toMatch(/1 device .* deaf/)
  await run('send', '--remaining-in', sent.id, ...off)
  expect(stopped()).toBe(0)
})

test('--answer-within fails a silent device', async () => {
  const { run, start, acknowledge } = await fleet()
  const flags = ['--answer-topic', 'r', '--any-answer', '--answer-within', '1s', '--stop-after-failures', '1']
  const command = start(['send', 'pump', ...off, ...flags, '--wait', '--json'])
  await acknowledge()
  expect(await command.code).toBe(1)
  const sent = JSON.parse(command.out.text) as CommandItem
  expect(sent).toMatchObject({ answerWithin: 1, reasons: { 'no-answer': 1 } })
  expect((await run('show', sent.id)).out).toMatch(/answer within\s+1s/)
  expect((await run('send', 'pump', ...off, '--answer-within', '1s')).err).toContain('--answer-within: ')
})

test('a command and its device show the remedy if the device never acknowledges', async () => {
  const broker = await startAdministered({ config: { durability: 'memory' } })
  const connect = () => RawClient.connect(broker, 5, { clientId: 'pump' })
  await (await connect()).disconnect()
  const id = (await broker.run(['commands', 'send', 'pump', ...off])).out.trim()
  for (let wakes = 0; wakes < 3; wakes++) {
    const pump = await connect()
    await pump.subscribe('d/pump/set', 1)
    // The third copy may wait for its pause.
    if (wakes < 2) await pump.expect('publish')
    await pump.drop()
  }
  await expect.poll(async () => (await broker.run(['devices', 'show', 'pump'])).out).toMatch(/refused.*MQTT buffer/s)
  expect((await broker.run(['commands', 'show', id, '--state', 'sent'])).out).toMatch(
    /without acknowledging.*MQTT buffer/,
  )
})

test('a named rollout shows its stages and progress reports, and can be paused and resumed', async () => {
  const { run, pump, acknowledge } = await fleet()
  const conditions = [
    '--answer-topic',
    'r/%c',
    '--any-answer',
    '--succeeds-if',
    'payload.ok',
    '--fails-if',
    'has(payload.error)',
  ]
  const send = ['send', 'pump', 'deaf', ...off, '--name', 'fw', ...conditions, '--stop-after-failures', '1']
  expect(await run(...send, '--max-in-progress', '5')).toMatchObject({ code: 0 })
  expect(await run(...send, '--dry-run')).toMatchObject({ code: 5, err: containing('--name: command ') })
  await acknowledge()
  pump.publish('r/pump', '{"percent":60}')
  const shown = async () => cells((await run('show', 'fw')).out)
  await expect.poll(shown).toEqual(
    expect.arrayContaining([
      ['name', 'fw'],
      ['fails if', 'has(payload.error)'],
      ['max in progress', '5'],
      ['stage', 'device 1: 1 delivered'],
      ['next stage', '1 of the remaining 1 device'],
      ['progress', 'pump: {"percent":60}'],
    ]),
  )
  const [, row] = cells((await run('show', 'fw', '--status', 'delivered')).out)
  expect(row!.slice(-4, -1)).toEqual(['-', 'delivered', '{"percent":60}'])
  const listed = async () => cells((await run('ls')).out)[1]!.filter((_, at) => at === 2 || at === 11)
  expect(await run('pause', 'fw')).toMatchObject({ code: 0, err: containing('is paused') })
  expect(await listed()).toEqual(['paused', 'fw'])
  expect(await run('resume', 'fw')).toMatchObject({ code: 0, err: containing('was resumed') })
  expect(await listed()).toEqual(['open', 'fw'])
})

test.each([
  ['--remaining-in', [], false],
  ['--failed-in', [], true],
  ['--failed-in', ['--remaining-in', 'fw'], false],
])('after a stop, %s %j leaves the rollout resumable: %s', async (flag, ids, isResumable) => {
  const { run, pump, acknowledge, stopped } = await fleet()
  const rollout = [
    ...off,
    '--answer-topic',
    'r',
    '--any-answer',
    '--succeeds-if',
    'payload.ok',
    '--stop-after-failures',
    '1',
  ]
  await run('send', 'pump', 'deaf', '--name', 'fw', ...rollout)
  await acknowledge()
  pump.publish('r', '{"ok":false}')
  await expect.poll(stopped).toBe(1)
  expect(await run('send', ...ids, flag, 'fw', ...rollout)).toMatchObject({ code: 0 })
  expect(stopped()).toBe(Number(isResumable))
  expect((await run('resume', 'fw')).code === 0).toBe(isResumable)
})

test('a stopped rollout is reported as stopped, and a retry warns of the devices that it leaves out', async () => {
  const { run, pump, acknowledge, stopped } = await fleet()
  const rollout = [
    ...off,
    '--answer-topic',
    'r',
    '--any-answer',
    '--succeeds-if',
    'payload.ok',
    '--stop-after-failures',
    '1',
  ]
  const id = (await run('send', 'pump', 'deaf', 'lamp', '--name', 'fw', ...rollout)).out.trim()
  await acknowledge()
  pump.publish('r', '{"ok":false}')
  await expect.poll(stopped).toBe(1)
  const shown = (await run('show', 'fw')).out
  expect(shown).toMatch(/^stopped at\t.*^reason\t1 device: the answer does not meet the success condition$/ms)
  expect(shown).not.toContain('cancelled at')
  expect((await run('show', 'fw', '--status', 'failed')).out).toContain('\tthe answer does not meet the success')
  const [, row] = cells((await run('ls')).out)
  expect([row![7], row![10]]).toEqual(['3', '2 not sent, 1 failed (FAILED includes not sent)'])
  const warning = async (...selection: string[]) => (await run('send', ...selection, ...rollout, '--dry-run')).err
  expect(await warning('--failed-in', 'fw')).not.toContain('ends the stopped rollout')
  expect(await warning('--remaining-in', 'fw')).toContain(
    'clears its alarm. That rollout can then no longer be resumed.',
  )
  expect((await run('send', 'deaf', '--remaining-in', 'fw', '--name', 'fw-2', ...rollout)).err).toMatch(
    new RegExp(`ends the stopped rollout "fw" .* leaves out 1 device .* --remaining-in ${id}`),
  )
  expect((await run('show', 'fw')).out).toMatch(/^after retries\t.*1 not sent.*\nretried by\tfw-2$/m)
  expect((await run('show', 'fw', '--status', 'not-sent')).out).toMatch(/^deaf\t.*\twaiting in fw-2$/m)
  expect((await run('show', 'fw-2')).out).toContain('to\tnot reached by "fw", deaf\n')
  expect((await run('resume', 'fw')).err).toMatch(new RegExp(`continued by another command.* --remaining-in ${id}`))
})

test.each([
  ['rate', { stopped: true }, 'the rollout stopped at its failure limit before reaching the device'],
  ['rate', { stopped: false }, recipientReasons.rate],
  ['offline', { stopped: true }, recipientReasons.offline],
  ['error-answer', { succeedsIf: 'a', failsIf: 'b' }, 'the answer meets the failure condition'],
  ['no-answer', { states: { acknowledged: 2, sent: 0 } }, containing('has acknowledged')],
  ['no-answer', { states: { acknowledged: 0, sent: 2 } }, containing('it subscribes with QoS 0, so')],
  ['no-answer', { states: { acknowledged: 1, sent: 1 } }, containing('if it subscribes with QoS 0')],
  ['error-answer', {}, recipientReasons['error-answer']],
] as const)('the reason %s of a command with %j reads: %s', (reason, command, text) => {
  expect(reasonSentence(reason, command)).toEqual(text)
})

test('a narrow terminal shows whole IDs', async () => {
  const broker = await startAdministered({ config: { durability: 'memory' } })
  const clientId = 'pump-in-the-north-hall-of-the-second-plant-0042'
  await RawClient.connect(broker, 5, { clientId })
  const id = (await broker.run(['commands', 'send', clientId, ...off])).out.trim()
  await broker.run(['commands', 'cancel', id])
  await broker.run(['commands', 'send', '--remaining-in', id, ...off])
  for (const [args, texts] of [
    [
      ['commands', 'ls'],
      [`\n${id} `, `not reached by ${id}`, clientId],
    ],
    [['commands', 'show', id, '--status', 'not-sent'], [clientId]],
    [['devices', 'ls'], [clientId]],
  ] as const) {
    const shown = broker.start(args, { terminal: true })
    await shown.code
    for (const text of texts) expect(shown.out.text).toContain(text)
  }
})
