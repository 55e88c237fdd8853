import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { adminMethods } from '../../src/admin/methods.ts'
import { AdminClient } from '../../src/cli/support/admin/client.ts'
import { nodeFindings } from '../../src/cli/commands/doctor/checks.ts'
import type { OutputDefinition } from '../../src/outputs/definition.ts'
import { alarmsAt, destinations, patient, useCluster } from '../admin/alarms/kit.ts'
import { type AdminNode, adminNode } from '../admin/node.ts'
import { ScriptedSink, scriptedOutput } from '../admin/outputs/kit.ts'
import { temporaryFolder } from '../support/broker.ts'
import { samplesOf, scrape } from '../support/metrics.ts'
import { RawClient } from '../support/raw.ts'
import { publish, shell } from './destinations.ts'
import { godwit } from './godwit.ts'
import { started } from './started.ts'

function toolsOf({ broker, data }: AdminNode) {
  return {
    run: shell((args) => godwit([...args, '--data', data])),
    outputs: adminMethods(() => broker.node.api).outputs,
  }
}

async function start(given: Partial<OutputDefinition> = {}, more = {}) {
  const sink = new ScriptedSink()
  const node = await adminNode({ config: { durability: 'fsync', outputs: [scriptedOutput(sink, given)], ...more } })
  const tools = toolsOf(node)
  const reaches = (fields: object) => expect.poll(() => tools.outputs.get('readings'), patient).toMatchObject(fields)
  await reaches({ state: 'running' })
  return { ...node, ...tools, sink, reaches }
}

test('ls, show, status and the metrics have the lag; pause, resume and rewind change what is sent', async () => {
  const { broker, data, run, sink, reaches } = await start()
  await publish(broker, 'plant/1', '1', 'bad')
  await reaches({ sent: 1, deadLetters: 1, lagMessages: 0 })
  expect(await run('outputs pause readings')).toBe('output readings was paused, with a lag of 0 messages\n')
  await publish(broker, 'plant/1', '2', '3')
  expect(await run('outputs ls --no-headers')).toMatch(
    /^readings\twebhook\tpaused\t2\t[1-9]\d*\t\d+\t1\t1\talone\t-\n$/,
  )
  expect(await run('outputs show readings')).toContain('to\thttps://example.com/hook\nfilters\tplant/#\n')
  expect((await godwit(['status', '--data', data], { terminal: true })).out).toContain(': 1 paused; lag 2 messages\n')
  const findings = await nodeFindings(await AdminClient.of({ data }, {}))
  expect(findings.filter(({ subject }) => subject === 'outputs')).toMatchObject([
    {
      level: 'warning',
      message: 'readings is paused, with a lag of 2 messages',
      advice: 'godwit outputs resume readings',
    },
  ])
  const metrics = samplesOf(await scrape(broker, data))
  const names = ['up', 'paused', 'lag_messages', 'sent_total', 'dead_letters_total', 'limit_bytes']
  expect(names.map((name) => metrics.get(`godwit_output_${name}{output="readings"}`))).toEqual([0, 1, 2, 1, 1, 2 ** 20])
  // Its buffer is no stream for operators.
  expect([...metrics.keys()].filter((name) => name.startsWith('godwit_source'))).toEqual([])
  expect(await run('streams ls --no-headers')).toBe('')

  expect(await run('outputs test readings')).toBe('row 2\nrow 3\n2 of 2 messages would be sent\n')
  expect(await run('outputs test readings --from earliest --limit 2', 1)).toBe(
    'row 1\noffset 1 (plant/1) would be a dead letter: the payload is bad\n1 of 2 messages would be sent\n',
  )
  expect(sink.payloads).toEqual(['1'])
  await run('outputs resume readings')
  await reaches({ state: 'running', lagMessages: 0 })
  expect(await run('outputs rewind readings --to 99999 --yes', 5)).toContain('the output ends at offset 4')
  expect(await run('outputs rewind readings --to 2', 2)).toMatch(/resends up to 2 messages\..*confirm with --yes/)
  expect(await run('outputs rewind readings --to 2 --yes')).toMatch(
    /resends up to 2 messages\..*resumes at offset 2, with a lag of 2/s,
  )
  await expect.poll(() => sink.payloads, patient).toEqual(['1', '2', '3', '2', '3'])
  for (const verb of ['show', 'pause', 'test', 'rm'])
    expect(await run(`outputs ${verb} other`, 4)).toContain('no output')
})

test('rm deletes only an output that has left the configuration', async () => {
  const { broker, run, outputs, reaches } = await start()
  await outputs.pause('readings')
  await publish(broker, 'plant/1', '1')
  expect(await run('outputs rm readings --yes', 5)).toContain('remove it there and reload first')
  await broker.reload(undefined, { outputs: [] })
  await reaches({ state: 'removed', lagMessages: 1 })
  expect(await run('outputs resume readings', 5)).toContain('no longer in the configuration')
  for (let again = 0; again < 2; again++)
    expect(await run('outputs rm readings --yes')).toContain('keeps 1 unsent message')
  expect(await run('outputs rm readings --delete-messages', 2)).toContain('with 1 unsent message?')
  expect(await run('outputs rm readings --delete-messages --yes')).toBe(
    'output readings was deleted with 1 unsent message\n',
  )
  expect(await outputs.get('readings')).toBeUndefined()
})

test('why names the filter, the error of the destination, and a full buffer', async () => {
  const { broker, run, sink, reaches } = await start({ maxBytes: 2000 })
  expect(await run('why --outputs plant/1')).toBe('readings\tyes\tit is sent to https://example.com/hook\talone\n')
  expect(await run('why --outputs door')).toContain('\tno\tthe topic does not match plant/#\t')
  expect(await run('why --outputs plant/1 --payload bad')).toContain(
    '\tno\tit becomes a dead letter: the payload is bad',
  )
  expect(await run('why --outputs plant/1 --payload nothing')).toContain('\tno\tit gives no row')
  sink.result = { type: 'blocked', why: 'status 401\u001b[2J' }
  await publish(broker, 'plant/1', '1')
  await reaches({ state: 'blocked' })
  expect(await run('why --outputs plant/1')).toContain(
    '\tqueued\tthe output is blocked (status 401\\u001b[2J): it waits behind 1 message\t',
  )
  const publisher = await RawClient.connect(broker, 5, { clientId: 'sensor' })
  await publisher.publish('plant/1', 'x'.repeat(2000), { qos: 1, messageId: 1 }).expect('puback')
  await reaches({ isFull: true })
  expect(await run('why --outputs plant/1')).toContain('\tno\tits buffer is full, so the message is rejected')
  expect(await run('why sensor plant/1 --from sensor')).toMatch(/^room\tno\t.*readings/m)
  for (const line of ['why', 'why sensor', 'why sensor --outputs a']) await run(line, 2)
})

test('a dead letter and a dropped message have one alarm each', async () => {
  const { broker, run, outputs, reaches } = await start({ maxBytes: 1000, overflow: 'drop-oldest' })
  await publish(broker, 'plant/1', 'bad', 'nothing')
  await reaches({ deadLetters: 1, skipped: 1, lagMessages: 0 })
  expect(await run('dlq ls')).toContain('output-rejected')
  expect(await alarmsAt(broker)).toMatchObject([{ alarm: 'dead-letters', names: { source: '$output/readings' } }])
  const { id } = JSON.parse(await run('dlq ls --json')) as { id: number }
  expect(await run(`dlq show ${id}`)).toContain('detail\tthe payload is bad\n')
  await outputs.pause('readings')
  await publish(broker, 'plant/1', 'x'.repeat(300), 'y'.repeat(300))
  await reaches({ dropped: 1 })
  expect(await alarmsAt(broker)).toMatchObject([
    { alarm: 'overtaken', names: { output: 'readings' } },
    { alarm: 'dead-letters' },
  ])
})

test('a token with the scope read sees no payloads and changes nothing', async () => {
  const { command, file } = await started(configuration, undefined, 'tokens: [{ file: read-token, scope: read }]')
  const admin = /http:\/\/(127\.0\.0\.1:\d+)/.exec(command.out.text)![1]!
  const run = shell((args) => godwit([...args, '--admin', admin, '--token-file', join(dirname(file), 'read-token')]))
  for (const line of ['outputs ls', 'outputs show warm', 'why --outputs a']) await run(line)
  for (const line of ['pause warm', 'resume warm', 'rewind warm --to 0 --yes', 'rm warm', 'test warm --topic a'])
    expect(await run(`outputs ${line}`, 5)).toContain('requires operate')
  expect(await run('outputs test warm', 5)).toContain('requires inspect')
})

test('an output of a named stream has the filter of the stream', async () => {
  const { outputs } = await start({ filters: [], stream: 'log' }, destinations({ '$stream/log': { filter: 'log/#' } }))
  const answers = ['log/a', '$stream/log', 'plant/1'].map(async (topic) => (await outputs.why({ topic }))[0]!.answer)
  expect(await Promise.all(answers)).toEqual(['yes', 'yes', 'no'])
})

test('any node of a cluster answers for an output', async () => {
  const startNode = await useCluster()
  const config = { outputs: [scriptedOutput(new ScriptedSink(), { node: 'b' })] }
  const a = await startNode('a', config)
  const b = await startNode('b', config)
  const { run, outputs } = toolsOf(a)
  await expect.poll(async () => (await outputs.list()).items, patient).toMatchObject([{ node: 'b', state: 'running' }])
  await run('outputs pause readings')
  await publish(b.broker, 'plant/1', '1')
  expect(await outputs.why({ topic: 'plant/1' })).toMatchObject([{ node: 'b', answer: 'queued' }])
  // An output reads a message when it is synced, which may be after its acknowledgement.
  await expect.poll(async () => (await outputs.preview('readings')).preview, patient).toEqual(['row 1'])
  await b.broker.node.close()
  expect(await outputs.why({ topic: 'plant/1' })).toMatchObject([
    { text: 'it waits for node b, which hosts the output' },
  ])
})

const configuration = `
outputs:
  warm:
    filter: 'plant/+'
    to: topic
    topic: "'warm/' + levels[1]"
    payload: payload.temp
    when: payload.temp > 20`

test('test gives the same result with a running broker and with only a configuration file', async () => {
  const env = { GODWIT_DURABILITY: 'fsync' }
  const broker = await started(configuration, env)
  const file = join(temporaryFolder(), 'sample')
  writeFileSync(file, '{"temp":22}')
  const cases = [
    [['plant/7', '--payload', '{"temp":21}'], 0, /warm\/7.*21/s],
    [['plant/7', '--payload-file', file], 0, /warm\/7.*22/s],
    [['plant/7', '--payload', '{"temp":19}'], 0, /^plant\/7 would be skipped: when: payload.temp > 20 is not true/],
    [['plant/7', '--payload', '{}'], 0, /reads a field that the message does not have/],
    [['plant/7', '--payload', 'warm'], 0, /would be skipped: when: .*JSON/],
    [['plant/7', '--payload', '{"temp":"21"}'], 1, /dead letter: when: payload.temp > 20/],
    [['door'], 0, /^door would be skipped: the topic does not match plant\/\+/],
  ] as const
  for (const [sample, code, text] of cases) {
    const args = ['outputs', 'test', 'warm', '--topic', ...sample]
    const online = await broker.run(...args)
    expect([online.code, online.out + online.err]).toEqual([code, expect.stringMatching(text)])
    expect(await godwit([...args, '--config', broker.file], { env })).toEqual(online)
  }
  expect((await broker.run('why', '--outputs', 'plant/7')).out).toContain(', if payload.temp > 20')
  expect((await broker.run('why', '--outputs', 'plant/7', '--payload', '{"temp":1}')).out).toContain('\tno\twhen:')
  expect((await godwit(['outputs', 'test', 'cold', '--topic', 'a', '--config', broker.file], { env })).code).toBe(4)
  expect((await godwit(['outputs', 'test', 'warm', '--config', broker.file, '--qos', '1'])).err).toContain(
    'specify --topic',
  )
})

test('a rewind past unsent messages says so before and after, and counts them', async () => {
  const { broker, run, reaches } = await start()
  await run('outputs pause readings')
  await publish(broker, 'plant/1', '1', '2', '3')
  expect(await run('outputs rewind readings --to 0', 2)).toContain('? This does not resend or skip any messages. ')
  expect(await run('outputs rewind readings --to 2', 2)).toContain('skips 2 unsent messages')
  for (const to of ['latest', '2999-01-01'])
    expect(await run(`outputs rewind readings --to ${to}`, 2)).toContain('skips 3 unsent messages')
  expect(await run('outputs rewind readings --to 2 --yes')).toContain('skipped 2 unsent messages')
  await reaches({ skipped: 2, lagMessages: 1 })
})
