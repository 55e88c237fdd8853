import type { IPublishPacket, Packet } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { accept, publish, startAedes, startScripted, type Conversation } from './brokers.ts'
import { godwit, type Given } from './godwit.ts'

const flags = ['-t', 'ask', '-e', 'answers', '-m', 'q']

/** An MQTT 5 broker that passes each request to `answer`. */
async function startResponder(
  answer: (request: IPublishPacket, conversation: Conversation) => void,
): Promise<string[]> {
  const port = await startScripted((packet, conversation) => {
    accept(packet, conversation)
    if (packet.cmd === 'publish') answer(packet, conversation)
  })
  return ['rr', '-p', String(port)]
}

describe('MQTT 5', () => {
  test('sends response topic and correlation data, and prints the answer', async () => {
    const requests: IPublishPacket[] = []
    const command = await startResponder((request, { send }) => {
      requests.push(request)
      const { responseTopic, correlationData } = request.properties!
      send(publish(responseTopic!, 'a', { properties: { correlationData: correlationData! } }))
    })
    const properties = ['-D', 'publish', 'content-type', 'text/plain']
    expect(await godwit([...command, ...flags, ...properties, '-v'])).toEqual({ code: 0, out: 'answers a\n', err: '' })
    expect(requests[0]).toMatchObject({ topic: 'ask', payload: Buffer.from('q') })
    expect(requests[0]!.properties).toMatchObject({ responseTopic: 'answers', contentType: 'text/plain' })
    expect(requests[0]!.properties!.correlationData).toHaveLength(16)
    await godwit([...command, ...flags, '-D', 'PUBLISH', 'correlation-data', 'mine'])
    expect(requests[1]!.properties!.correlationData).toEqual(Buffer.from('mine'))
  })

  test('ignores the answers to other requests', async () => {
    const command = await startResponder((_request, { send }) => {
      send(publish('answers', 'other', { properties: { correlationData: Buffer.from('other') } }))
      send(publish('answers', 'old', { retain: true }))
      send(publish('answers', 'ours'))
      send(publish('answers', 'late'))
    })
    expect(await godwit([...command, ...flags])).toEqual({ code: 0, out: 'ours\n', err: '' })
  })

  for (const qos of ['0', '1', '2'])
    test(`-l sends a line after each answer, QoS ${qos}`, async () => {
      const command = await startResponder(({ payload, properties }, { send }) => {
        const { correlationData } = properties!
        send(publish('answers', `${String(payload)}!`, { properties: { correlationData: correlationData! } }))
      })
      const args = [...command, '-t', 'ask', '-e', 'answers', '-l', '-q', qos]
      expect(await godwit(args, { input: 'one\ntwo\nthree' })).toEqual({
        code: 0,
        out: 'one!\ntwo!\nthree!\n',
        err: '',
      })
    })

  test('--latency', async () => {
    const command = await startResponder((_request, { send }) => send(publish('answers', 'a')))
    const { code, out, err } = await godwit([...command, ...flags, '--latency'])
    expect([code, out, err]).toEqual([0, 'a\n', expect.stringMatching(/^latency: \d+\.\d{3} ms\n$/)])
  })

  for (const [name, answer, wanted] of [
    [
      'refuses the response topic',
      (packet: Packet, { send }: Conversation) =>
        packet.cmd === 'subscribe' && send({ cmd: 'suback', messageId: packet.messageId!, granted: [0x87] }),
      [5, 'error: the broker rejected "answers": not authorized (0x87)\n'],
    ],
    [
      'refuses the request',
      (packet: Packet, { send }: Conversation) =>
        packet.cmd === 'publish' && send({ cmd: 'puback', messageId: packet.messageId!, reasonCode: 0x87 }),
      [5, 'error: the broker rejected the message: not authorized (0x87)\n'],
    ],
    [
      'closes the connection',
      (packet: Packet, { socket }: Conversation) => packet.cmd === 'publish' && socket.destroy(),
      [1, expect.stringMatching(/^error: lost the connection to .*: the broker closed the connection\n$/)],
    ],
  ] as const)
    test(`a broker that ${name}`, async () => {
      const port = await startScripted((packet, conversation) => {
        if (answer(packet, conversation) === false) accept(packet, conversation)
      })
      const { code, err } = await godwit(['rr', '-p', String(port), ...flags, '-q', '1'])
      expect([code, err]).toEqual(wanted)
    })
})

describe('MQTT 3.1.1', () => {
  test('the first message on the response topic is the answer, but no retained one', async () => {
    const { aedes, port } = await startAedes()
    const send = (payload: string, retain = false): void =>
      aedes.publish({ cmd: 'publish', topic: 'answers', payload, qos: 0, retain, dup: false }, () => {})
    send('old', true)
    aedes.on('publish', ({ topic, payload }) => {
      if (topic === 'ask') send(`${payload.toString()}!`)
    })
    const given: Given = { terminal: true }
    expect(await godwit(['rr', '-V', '311', '-p', String(port), ...flags], given)).toEqual({
      code: 0,
      out: 'q!\n',
      err: '',
    })
  })
})

test('-W ends with 27 when there is no answer', async () => {
  const command = await startResponder(() => {})
  expect(await godwit([...command, ...flags, '-W', '0.05'])).toEqual({ code: 27, out: '', err: 'error: timed out\n' })
})

describe('flags that make no sense end with 2', () => {
  for (const [args, wanted] of [
    [['-t', 'a', '-m', 'x'], 'specify a response topic: -e TOPIC'],
    [['-e', 'a', '-m', 'x'], 'specify a topic: -t TOPIC'],
    [
      ['-t', 'a', '-e', 'b'],
      'specify a message: -m TEXT, -f FILE, -l (lines of stdin), -s (all of stdin) or -n (empty)',
    ],
    [
      ['-e', 'a/#'],
      `option '-e, --response-topic <topic>' argument 'a/#' is invalid. topic name "a/#" contains a wildcard.`,
    ],
  ] as const)
    test(args.join(' '), async () => {
      expect(await godwit(['rr', ...args])).toEqual({ code: 2, out: '', err: `error: ${wanted}\n` })
    })
})
