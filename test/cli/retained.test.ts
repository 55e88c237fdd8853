import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { type AdministeredBroker, startAdministered } from './administered.ts'

const binary = Buffer.from([0, 0xff, 0x80, 10])

/** Starts a broker with three retained messages: text, binary data, and one with all properties. */
async function startWithMessages(): Promise<AdministeredBroker> {
  const broker = await startAdministered()
  const client = await RawClient.connect(broker, 5, { clientId: 'lamp\u202e' })
  const properties = {
    payloadFormatIndicator: true,
    contentType: 'text/plain',
    responseTopic: 'answers',
    correlationData: binary,
    userProperties: { place: ['hall', 'door'] },
    messageExpiryInterval: 86_400,
  }
  client.publish('lamp/1/state', 'on ☀', { qos: 1, messageId: 1, retain: true, properties })
  client.publish('lamp/1/image', binary, { qos: 1, messageId: 2, retain: true })
  client.publish('lamp/10/state', 'off', { qos: 1, messageId: 3, retain: true })
  for (let acks = 0; acks < 3; acks++) await client.expect('puback')
  return broker
}

const linesOf = (text: string): string[][] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => line.split('\t'))
const recordsOf = (text: string): Record<string, unknown>[] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, unknown>)

/** Without the fields that depend on the time of the export. */
const timeless = (text: string): string => text.replaceAll(/"(expiresAt|ageSeconds)":[^,}]*,?/g, '')

describe('ls', () => {
  test('prints lines to a pipe, and a table to a terminal', async () => {
    const { run } = await startWithMessages()
    const { code, out, err } = await run(['retained', 'ls', 'lamp/#'])
    expect([code, err]).toEqual([0, ''])
    const [heads, ...rows] = linesOf(out)
    expect(heads).toEqual(['TOPIC', 'BYTES', 'QOS', 'AGE', 'EXPIRES', 'CLIENT'])
    expect(rows.map(([topic, bytes, qos, , , client]) => [topic, bytes, qos, client])).toEqual([
      ['lamp/1/image', '4', '1', 'lamp\\u202e'],
      ['lamp/1/state', '6', '1', 'lamp\\u202e'],
      ['lamp/10/state', '3', '1', 'lamp\\u202e'],
    ])
    expect(Date.parse(rows[1]![4]!)).toBeGreaterThan(Date.now())
    const screen = await run(['retained', 'ls', '--limit', '1'], { terminal: true })
    expect(screen.out).toMatch(
      /^TOPIC +BYTES +QOS +AGE +EXPIRES +CLIENT\nlamp\/1\/image +4 B +1 +\d+ s +- +lamp\\u202e\n$/,
    )
    expect(screen.err).toBe('1 of 3; increase --limit to see more\n')
  })

  test.each([
    [['lamp/+/state'], ['lamp/1/state', 'lamp/10/state']],
    [
      ['--larger-than', '3'],
      ['lamp/1/image', 'lamp/1/state'],
    ],
    [['--larger-than', '3', '--smaller-than', '6'], ['lamp/1/image']],
    [
      ['--newer-than', '1h'],
      ['lamp/1/image', 'lamp/1/state', 'lamp/10/state'],
    ],
    [['--older-than', '1h'], []],
  ])('%j', async (args, topics) => {
    const { run } = await startWithMessages()
    const { out } = await run(['retained', 'ls', ...args, '--json'])
    expect(out === '' ? [] : recordsOf(out).map(({ topic }) => topic)).toEqual(topics)
    expect(out).not.toContain('payload')
  })

  test('a wrong filter, time or size is a usage error', async () => {
    const { run } = await startAdministered()
    for (const args of [['a/#/b'], ['--older-than', '3'], ['--larger-than', '-1']])
      expect((await run(['retained', 'ls', ...args])).code).toBe(2)
    expect((await run(['retained', 'ls', '$share/group/a'])).err).toContain('filter: a shared subscription')
  })
})

describe('get and set', () => {
  test('a pipe gets exactly the payload, and a terminal no control characters', async () => {
    const { start, run } = await startWithMessages()
    const command = start(['retained', 'get', 'lamp/1/image'])
    expect(await command.code).toBe(0)
    expect(command.out.bytes).toEqual(binary)
    expect((await run(['retained', 'get', 'lamp/1/image'], { terminal: true })).out).toMatch(/^\\u0000/)
    expect(JSON.parse((await run(['retained', 'get', 'lamp/1/state', '--json'])).out)).toMatchObject({
      payload: 'on ☀',
      encoding: 'utf8',
      properties: {
        payloadFormatIndicator: true,
        contentType: 'text/plain',
        responseTopic: 'answers',
        correlationData: binary.toString('base64'),
        userProperties: [
          ['place', 'hall'],
          ['place', 'door'],
        ],
      },
    })
  })

  test('set reaches subscribers, and the message has its payload, QoS and properties', async () => {
    const { run, ...broker } = await startAdministered()
    const client = await RawClient.connect(broker)
    await client.subscribe('lamp/#', 1)
    const words = ['retained', 'set', 'lamp/2', 'on', '--qos', '1', '--expires-in', '1h', '--content-type', 'a/b']
    expect(await run(words)).toEqual({ code: 0, out: '', err: 'lamp/2 was set\n' })
    expect(await client.expect('publish')).toMatchObject({
      topic: 'lamp/2',
      payload: Buffer.from('on'),
      qos: 1,
      properties: { contentType: 'a/b', messageExpiryInterval: 3600 },
    })
    expect((await run(['retained', 'set', 'lamp/3'], { input: binary })).code).toBe(0)
    expect((await client.expect('publish')).payload).toEqual(binary)
    expect((await run(['retained', 'ls', '--no-headers'])).out.split('\n')).toHaveLength(3)
  })

  test.each([
    [['get', 'lamp/9'], 4, 'no retained message for "lamp/9"'],
    [['get', 'lamp/+/state'], 4, 'no retained message for "lamp/+/state"'],
    [['set', 'a/+', 'x'], 2, 'wildcard'],
    [['set', 'a', ''], 2, 'empty payload'],
    [['set', '$SYS/broker/version', 'x'], 5, 'is reserved for the broker'],
    [['set', 'a', 'x', '--qos', '3'], 2, 'from 0 to 2'],
    [['rm', 'nothing/#'], 4, 'no retained message matches'],
  ])('%j: exit code %d', async (args, code, text) => {
    const { run } = await startWithMessages()
    const answer = await run(['retained', ...args])
    expect([answer.code, answer.out]).toEqual([code, ''])
    expect(answer.err).toContain(text)
  })
})

describe('rm', () => {
  test('counts, asks, deletes, and tells subscribers', async () => {
    const { run, node, ...broker } = await startWithMessages()
    const client = await RawClient.connect({ node, ...broker })
    await client.subscribe('lamp/10/state', 0, { rh: 2 })
    const rm = (args: readonly string[], given?: object) => run(['retained', 'rm', 'lamp/+/state', ...args], given)
    expect(await rm(['--dry-run'])).toEqual({ code: 0, out: '', err: '2 retained messages would be deleted\n' })
    expect(await rm([])).toMatchObject({ code: 2 })
    expect(await rm([], { terminal: true, input: 'n\n' })).toMatchObject({ code: 5 })
    expect(node.broker.retained.size).toBe(3)
    const { code, err } = await rm([], { terminal: true, input: 'y\n' })
    // On a slow machine, a line of progress is between the question and the result.
    expect([code, err]).toEqual([
      0,
      expect.stringMatching(/^Delete 2 retained messages\? \[y\/N\] .*2 retained messages were deleted\n$/s),
    ])
    expect(await client.expect('publish')).toMatchObject({ topic: 'lamp/10/state', payload: Buffer.alloc(0) })
    expect(Array.from(node.broker.retained.all(), ({ topic }) => topic.name)).toEqual(['lamp/1/image'])
  })
})

describe('export and import', () => {
  test('another broker has the same messages afterwards', async () => {
    const { run } = await startWithMessages()
    const file = join(temporaryFolder(), 'retained.ndjson')
    expect(await run(['retained', 'export', '-o', file])).toEqual({ code: 0, out: '', err: '3 messages exported\n' })
    expect(readdirSync(join(file, '..'))).toEqual(['retained.ndjson'])
    expect(timeless(readFileSync(file, 'utf8'))).toBe(timeless((await run(['retained', 'export'])).out))
    const other = await startAdministered()
    expect(await other.run(['retained', 'import', file])).toMatchObject({ code: 0, err: '3 messages were imported\n' })
    const told = async ({ run }: AdministeredBroker) =>
      recordsOf((await run(['retained', 'export'])).out).map(({ ageSeconds: _age, client: _client, ...rest }) => ({
        ...rest,
        // Both brokers compute the remaining time from their own clocks.
        expiresAt: typeof rest['expiresAt'] === 'string' && Math.round(Date.parse(rest['expiresAt']) / 10_000),
      }))
    expect(await told(other)).toEqual(await told({ run } as AdministeredBroker))
  })

  // The same two messages in files with different encodings and line ends.
  const plain = ['{"topic":"a","payload":"é"}', '{"topic":"b","payload":"AP8=","encoding":"base64"}']
  for (const [name, content] of [
    ['without a newline at the end', plain.join('\n')],
    ['with a byte order mark, CR LF and blank lines', `\ufeff${plain.join('\r\n\r\n')}\r\n \r\n`],
    ['in UTF-16', Buffer.from(`\ufeff${plain.join('\n')}`, 'utf16le')],
    ['in Windows-1252', Buffer.from(plain.join('\r\n'), 'latin1')],
  ] as const)
    test(`a file ${name}`, async () => {
      const { run, node } = await startAdministered()
      const file = join(temporaryFolder(), 'messages')
      writeFileSync(file, content)
      const { code, err } = await run(['retained', 'import', file])
      expect([code, err.split('\n').at(-2)]).toEqual([0, '2 messages were imported'])
      const payloads = Array.from(node.broker.retained.all(), (message) =>
        Buffer.from(message.payload()).toString('hex'),
      )
      expect(payloads).toEqual(['c3a9', '00ff'])
    })

  test('lines of sub --json and of mosquitto_sub', async () => {
    const { run } = await startAdministered()
    const time = new Date().toISOString()
    const lines = [
      `{"schemaVersion":1,"time":"${time}","topic":"a","qos":1,"retain":true,"messageId":5,"payload":"x","encoding":"utf8","properties":{"topicAlias":3,"messageExpiryInterval":3600,"userProperties":[["k","v"]]}}`,
      `{"time":"2020-01-01T00:00:00.000Z","topic":"expired","retain":true,"payload":"x","properties":{"messageExpiryInterval":60}}`,
      `{"schemaVersion":1,"time":"${time}","topic":"live","qos":1,"retain":false,"payload":"x"}`,
      `{"tst":"2026-01-01T00:00:00.000000+0100","topic":"b","qos":0,"retain":1,"payloadlen":2,"properties":{"content-type":"t","user-properties":{"k":"v"}},"payload":"é"}`,
      `{"tst":"2026-01-01T00:00:00.000000+0100","topic":"c","qos":0,"retain":1,"payloadlen":9,"payload":{"on":true}}`,
    ]
    expect(await run(['retained', 'import', '-'], { input: lines.join('\n') })).toEqual({
      code: 0,
      out: '',
      err: '1 expired message skipped\n1 message without the retain flag skipped\n3 messages were imported\n',
    })
    const records = recordsOf((await run(['retained', 'export'])).out)
    expect(records.map(({ topic, payload, properties }) => [topic, payload, properties])).toEqual([
      ['a', 'x', { userProperties: [['k', 'v']] }],
      ['b', 'é', { contentType: 't', userProperties: [['k', 'v']] }],
      ['c', '{"on":true}', undefined],
    ])
    expect(records[0]).toHaveProperty('expiresAt')
  })

  const wrong = [
    ['{"topic":"a","payload":"1"}', ''],
    ['{"topic":"a"', 'it is not valid JSON'],
    ['[1]', 'it is not a JSON object'],
    ['{"topic":"a/+","payload":"1"}', 'topic: topic name "a/+" contains a wildcard'],
    ['{"topic":"a","payload":"1","expireAt":"2030-01-01"}', 'Unrecognized key: "expireAt"'],
    ['{"topic":"a","payload":"?","encoding":"base64"}', 'payload: is not valid Base64'],
    ['{"topic":"a","payload":""}', 'payload: is empty, which would delete the retained message'],
    ['{"topic":"a","payload":"1","qos":3}', 'qos: '],
    ['{"topic":"a","payload":"1","properties":{"responseTopic":"#"}}', 'properties: response topic'],
    ['{"topic":"$SYS/a","payload":"1"}', 'topic: "$SYS/a" is reserved for the broker'],
    ['{"topic":"a","retain":1,"payloadlen":3,"payload":"\\ufffd"}', ''],
    ['{"topic":"a","payloadlen":1,"payload":"\\ufffd"}', 'payload: mosquitto_sub truncated it'],
  ] as const

  test('names each wrong line, and imports nothing, unless --skip-invalid is given', async () => {
    const { run, node } = await startAdministered()
    const input = wrong.map(([line]) => line).join('\n')
    const faults = wrong.flatMap(([, fault], at) => (fault === '' ? [] : [[at + 1, fault] as const]))
    const refused = await run(['retained', 'import', '-'], { input })
    expect([refused.code, node.broker.retained.size]).toEqual([1, 0])
    const [head, ...lines] = refused.err.trimEnd().split('\n')
    expect(head).toBe('error: nothing was imported, because 10 lines cannot be used:')
    expect(lines).toHaveLength(faults.length)
    for (const [at, [line, fault]] of faults.entries()) expect(lines[at]).toContain(`stdin:${line}: ${fault}`)
    const dry = await run(['retained', 'import', '-', '--skip-invalid', '--dry-run'], { input })
    expect([dry.code, node.broker.retained.size]).toEqual([0, 0])
    const { code, err } = await run(['retained', 'import', '-', '--skip-invalid'], { input })
    expect([code, node.broker.retained.size]).toEqual([0, 1])
    expect(err).toMatch(/10 lines skipped\n2 messages were imported\n$/)
  })

  test('stops at the limit of retained messages, and names the line', async () => {
    const { run, node } = await startAdministered({ limits: { retainedMessages: 2 } })
    const input = ['a', 'b', 'a', 'c', 'd'].map((topic) => `{"topic":"${topic}","payload":"1"}\n`).join('')
    expect(await run(['retained', 'import', '-'], { input })).toEqual({
      code: 5,
      out: '',
      err: '3 messages were imported\nerror: stopped before stdin:4: limits.retainedMessages has been reached\n',
    })
    expect(node.broker.retained.size).toBe(2)
    expect((await run(['retained', 'set', 'c', '1'])).err).toContain('limits.retainedMessages')
  })

  test('an import from stdin without a temporary directory gives the remedy', async () => {
    const { run } = await startAdministered()
    vi.stubEnv('TMPDIR', join(temporaryFolder(), 'none'))
    const result = await run(['retained', 'import', '-'], { input: '' }).finally(() => vi.unstubAllEnvs())
    expect(result.code).toBe(1)
    expect(result.err).toMatch(/^error: cannot create a temporary directory: ENOENT.*Set TMPDIR to .*\n$/)
  })

  test('a file that cannot be read or written', async () => {
    const { run } = await startWithMessages()
    const folder = temporaryFolder()
    expect(await run(['retained', 'import', join(folder, 'none')])).toMatchObject({
      code: 1,
      err: `error: cannot read ${join(folder, 'none')}: no such file\n`,
    })
    const answer = await run(['retained', 'export', '-o', join(folder, 'none', 'file')])
    expect([answer.code, answer.err]).toEqual([1, expect.stringContaining('cannot write')])
  })
})
