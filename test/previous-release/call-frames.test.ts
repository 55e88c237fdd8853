import { describe, expect, test } from 'vitest'
import { ChannelKind, type ChannelListener, noChannel } from '../../src/cluster-port/channel.ts'
import { NodeCalls, type NodeCallsContext, servingJson } from '../../src/cluster-port/node-calls.ts'
import type { Peers } from '../../src/cluster/transport/peers.ts'
import { PreviousCallFrames } from '../../src/previous-release/call-frames.ts'
import { TimingWheel } from '../../src/sessions/wheel.ts'
import { CorruptRecordError, RecordReader, RecordWriter } from '../../src/store/records/codec.ts'

const channelFrame = 0x70

/** A frame from its type and fields. Numbers and lengths are below 128, so each has one byte. */
function frameOf(...fields: readonly (number | string)[]): number[] {
  return fields.flatMap((field) => (typeof field === 'number' ? field : [field.length, ...Buffer.from(field)]))
}

/** A node that echoes calls, and is linked to the node `b` with a wire version. */
function linkedNode(kind: ChannelKind, wireVersion: number) {
  const sent: RecordWriter[] = []
  const begin = (_to: string, type: number): RecordWriter => {
    const writer = new RecordWriter()
    writer.u8(type)
    sent.push(writer)
    return writer
  }
  let listener: ChannelListener | undefined
  const frames = new PreviousCallFrames({ begin, end() {} } as unknown as Peers, (_kind, opened) => {
    listener = opened
    const send = (node: string, write: (writer: RecordWriter) => void) => (write(begin(node, channelFrame)), true)
    return { ...noChannel, self: 'a', wireVersion: () => wireVersion, send }
  })
  const context = { cluster: { channel: frames.open }, wheel: new TimingWheel(0), clock: { now: () => 0 } }
  const calls = new NodeCalls(kind, context as NodeCallsContext, {
    called: servingJson((echo, answer) => answer({ echo })),
  })
  listener?.linked?.('b')
  const receive = ([type = 0, ...body]: readonly number[]): void => {
    const reader = new RecordReader().over(Buffer.from(body), 0, body.length)
    if (type === channelFrame) listener?.frame('b', reader)
    else frames.frame('b', type, reader)
  }
  return { calls, receive, sent: () => sent.map((writer) => [...writer.view()]) }
}

const [request, response] = ['{"n":5}', '{"echo":{"n":5}}']
const current = [frameOf(channelFrame, 0, 1, request), frameOf(channelFrame, 1, 1, 0, response)] as const

describe.each([
  ['the admin API', 3, ChannelKind.adminRequests, frameOf(0x60, 1, request), frameOf(0x61, 1, response)],
  [
    'Kafka offsets',
    3,
    ChannelKind.kafkaGroups,
    frameOf(channelFrame, `{"id":1,"call":${request}}`),
    frameOf(channelFrame, `{"id":1,"result":${response}}`),
  ],
  ['another feature', 3, ChannelKind.kafkaBrokers, ...current],
  ['the admin API', 4, ChannelKind.adminRequests, ...current],
  ['Kafka offsets', 4, ChannelKind.kafkaGroups, ...current],
] as const)('%s with a node of wire version %i', (_feature, wireVersion, kind, call, answer) => {
  test('this node calls it', () => {
    const { calls, receive, sent } = linkedNode(kind, wireVersion)
    const responses: unknown[] = []
    calls.callJson('b', 1000, { n: 5 }, (one) => responses.push(one))
    receive(answer)
    expect([sent(), responses]).toEqual([[call], [{ echo: { n: 5 } }]])
  })

  test('it calls this node', () => {
    const { receive, sent } = linkedNode(kind, wireVersion)
    receive(call)
    expect(sent()).toEqual([answer])
  })
})

test.each([
  [ChannelKind.adminRequests, frameOf(0x60, 1, '{')],
  [ChannelKind.kafkaGroups, frameOf(channelFrame, 'null')],
])('a call of kind %i that is no JSON object closes the link', (kind, frame) => {
  expect(() => linkedNode(kind, 3).receive(frame)).toThrow(CorruptRecordError)
})
