import { expect, onTestFinished, test } from 'vitest'
import { createBroker } from '../../src/index.ts'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'
import { lastColumn, letterIds, patient, publish, received, shell, subscriber } from './destinations.ts'
import { godwit } from './godwit.ts'

const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } }

/** The clients `lamp` and `fan` have each lost a message on `ID/a` and on `ID/b`, and have no session. */
async function brokerWithLetters() {
  const broker = await startAdministered({ config: { deadLetters: { filters: ['#'], messages: 100, seconds: 3600 } } })
  const run = shell(broker.run)
  for (const clientId of ['lamp', 'fan']) {
    const client = await RawClient.connect(broker, 5, { clientId, ...persistent })
    await client.subscribe(`${clientId}/#`, 1)
    await client.disconnect()
    for (const level of 'ab') await publish(broker, `${clientId}/${level}`, `${clientId} ${level}`)
    await run(`sessions rm ${clientId} --yes`)
  }
  await expect.poll(async () => letterIds(await run('dlq ls')), patient).toBe('ID,3,2,1,0')
  return { broker, run }
}

test('dlq rm removes the letters that match all filters, after a confirmation', async () => {
  const { broker, run } = await brokerWithLetters()
  for (const [filters, count] of [
    ['--all', 4],
    ['-t +/a', 2],
    ['--client fan', 2],
    ['--reason session-ended --newer-than 1h', 4],
    ['--reason expired', 0],
    ['--older-than 1h', 0],
    ['--tenant north', 0],
  ] as const)
    expect(await run(`dlq rm ${filters} --dry-run`), filters).toBe(`${count} messages would be removed\n`)
  for (const wrong of ['', ' 1 --all', ' --all -t a', ' 1 --client fan', ' 1 --dry-run'])
    await run(`dlq rm --yes${wrong}`, 2)
  expect(await run('dlq rm --all', 2)).toContain('Remove 4 messages?')
  expect((await broker.run(['dlq', 'rm', '--all'], { terminal: true, input: 'n\n' })).code).toBe(5)
  await broker.run(['dlq', 'rm', '-t', '+/a', '--client', 'fan'], { terminal: true, input: 'y\n' })
  expect(letterIds(await run('dlq ls'))).toBe('ID,3,1,0')
  expect(await run('dlq rm --all --yes')).toBe('3 messages were removed\n')
  expect(await run('dlq ls --no-headers')).toBe('')
})

test('dlq replay sends letters in their order, and keeps those that it cannot send', async () => {
  const { broker, run } = await brokerWithLetters()
  const fan = await subscriber(broker, 'fan', 'other')
  expect(await run('dlq replay --all --dry-run')).toBe('4 messages would be replayed\n')
  expect(await run('dlq replay --all --yes', 5)).toMatch(
    /^2 messages were replayed\nerror: 2 messages remain, the first because message 0 was not sent to lamp: .*no session/,
  )
  expect(letterIds(await run('dlq ls'))).toBe('ID,1,0')
  await run('dlq replay -t lamp/b --to-client fan --yes')
  for (const payload of ['fan a', 'fan b', 'lamp b']) expect(await received(fan)).toBe(payload)
  expect(letterIds(await run('dlq ls'))).toBe('ID,0')
})

test('the library replays each letter of a queue once, also with two requests and while new ones arise', async () => {
  const broker = await createBroker({ listen: 'tcp://127.0.0.1:0' })
  onTestFinished(() => broker.close())
  const { queues, deadLetters } = broker
  await queues.set('jobs', { filter: 'job', maxMessages: 1, overflow: 'dead-letter' })
  for (let job = 0; job <= 200; job++) broker.publish({ topic: 'job', payload: String(job), qos: 1 })
  await expect.poll(async () => (await deadLetters.list()).total, patient).toBe(200)
  // Each replayed message makes the previous one a dead letter.
  expect(await deadLetters.replay({ all: true })).toEqual({ messages: 200, remaining: 0 })
  await expect.poll(async () => (await deadLetters.list()).total, patient).toBe(200)

  await queues.set('jobs', { filter: 'job' })
  await queues.purge('jobs')
  const [first, second] = await Promise.all([1, 2].map(() => deadLetters.replay({ client: '$queue/jobs' })))
  expect(first!.messages + second!.messages).toBe(200)
  const { items } = await queues.peek('jobs', { limit: 1000 })
  expect([items.length, new Set(items.map(({ payload }) => String(payload))).size]).toEqual([200, 200])
  for (const selection of [{}, { dryRun: true }, { all: true, filter: 'a' }])
    for (const request of [deadLetters.delete, deadLetters.replay, broker.delayed.delete])
      await expect(request(selection)).rejects.toMatchObject({ code: 'malformed' })
})

test('delayed rm cancels the messages that match all filters', async () => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  for (const clientId of ['lamp', 'fan']) {
    const client = await RawClient.connect(broker, 5, { clientId, username: `user-${clientId}` })
    for (const seconds of [3600, 86_400]) {
      client.publish(`$delayed/${seconds}/${clientId}/${seconds}`, 'off', { qos: 1, messageId: 1 })
      await client.expect('puback')
    }
  }
  for (const [filters, count] of [
    ['--all', 4],
    ['-t +/3600', 2],
    ['--client fan', 2],
    ['--user user-lamp', 2],
    ['--user fan', 0],
    ['--due-within 2h', 2],
    ['--due-after 2d', 0],
    ['--tenant north', 0],
  ] as const)
    expect(await run(`delayed rm ${filters} --dry-run`), filters).toBe(`${count} messages would be cancelled\n`)
  await run('delayed rm --yes', 2)
  await run('delayed rm --all', 2)
  expect(await run('delayed rm --client lamp --due-after 2h --yes')).toBe('1 message was cancelled\n')
  expect(
    lastColumn(await run('delayed ls'))
      .split(',')
      .sort(),
  ).toEqual(['0', '2', '3', 'ID'])
})

test('streams peek --last counts messages, in segments and with gaps between the offsets', async () => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  await run('streams add log --filter log/# --compact --compact-after-seconds 0')
  expect(await run('streams peek log --last 3 --no-headers')).toBe('')
  for (let count = 0; count < 90; count++) {
    const topic = `log/${count % 3 === 0 ? count : 'same'}`
    broker.node.broker.inject({ topic, payload: Buffer.alloc(10_000), qos: 1, retain: false })
  }
  const offsets = async (flags: string) => (await run(`streams peek log ${flags}`)).match(/^\d+/gm)!
  await expect.poll(() => offsets('--from earliest'), patient).toHaveLength(31)
  const all = await offsets('--from earliest')
  for (const count of [1, 2, 10, 25, 31, 500]) expect(await offsets(`--last ${count}`)).toEqual(all.slice(-count))
  await run('streams peek log --last 1 --from earliest', 2)
})

test.each([
  ['queue', '$queue/jobs', []],
  ['queue', '$queue/jobs', ['-q', '2', '-V', '5']],
  ['queue', '$share/$queue:jobs/job', []],
  ['stream', '$share/g/$stream/jobs', []],
  ['stream', '$share/$stream:jobs:g/job', ['-V', '5']],
])('sub -C leaves the messages that it does not print in the %s: %s %j', async (kind, filter, flags) => {
  const broker = await startAdministered()
  const run = shell(broker.run)
  await run(`${kind}s add jobs --filter job --retry-seconds 0`)
  if (kind === 'stream') await run('streams reset jobs g --to earliest')
  await publish(broker, 'job', ...'abcdef')
  const sub = [
    'sub',
    '-p',
    String(broker.port),
    '-t',
    filter,
    '-t',
    'other',
    '-C',
    '2',
    '-W',
    '30',
    '-F',
    '%q%p',
    ...flags,
  ]
  let printed = ''
  for (let round = 0; round < 3; round++) printed += (await godwit(sub)).out
  expect(printed.trim().split('\n').sort().join()).toBe('1a,1b,1c,1d,1e,1f')
})
