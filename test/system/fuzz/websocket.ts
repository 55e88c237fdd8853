// Gives fragmented, divided and malformed WebSocket frames to our reader, and to that of `ws` as the model.
import { deepStrictEqual } from 'node:assert'
import { createRequire } from 'node:module'
import type { Writable } from 'node:stream'
import { WebSocketFrames } from '../../../src/base/platform/net/websocket-frames.ts'
import { SeededRandom } from '../../support/random.ts'

// The types of `ws` lack this export.
const { Receiver } = createRequire(import.meta.url)('ws') as { Receiver: new (options: object) => Writable }

const lengths = [0, 1, 4, 15, 16, 17, 47, 63, 64, 90, 125, 126, 127, 1027]
const noBytes = Buffer.alloc(0)

const faults: Record<string, (random: SeededRandom, isInMessage: boolean) => Buffer> = {
  'no mask': (_, isInMessage) => Buffer.of(isInMessage ? 0x80 : 0x82, 1, 7),
  'reserved bit': (random) => frame(random, 0x82 | (0x10 << random.below(3)), noBytes),
  'unknown opcode': (random) => frame(random, 0x80 | random.pick([3, 7, 11, 15]), noBytes),
  'wrong order': (random, isInMessage) => frame(random, isInMessage ? 0x82 : 0x80, Buffer.of(1)),
  'long ping': (random) => frame(random, 0x89, Buffer.alloc(126)),
  'fragment of a ping': (random) => frame(random, 0x09, noBytes),
  'impossible length': (random, isInMessage) =>
    Buffer.of(isInMessage ? 0x80 : 0x82, 0xff, 1 + random.below(255), ...random.bytes(11)),
}

export function fuzzWebSocket(frames: number, seed: number) {
  const random = new SeededRandom(seed)
  const outcomes = new Set<string>()
  try {
    for (let count = 0; count < frames; count += 8) outcomes.add(checkConnection(random, 8))
    return { frames, outcomes, fault: undefined }
  } catch (error) {
    return { frames, outcomes, fault: (error as Error).stack }
  }
}

/** @returns how the connection ends */
function checkConnection(random: SeededRandom, count: number): string {
  const frames: Buffer[] = []
  /** The fragments of the last message, which only our reader passes on before it is complete. */
  let open: Uint8Array[] = []
  while (frames.length < count) {
    if (random.once(5)) frames.push(frame(random, random.pick([0x89, 0x8a]), random.bytes(random.pick([0, 3, 125]))))
    const payload = random.bytes(random.once(500) ? 65_530 + random.below(12) : random.pick(lengths))
    const isLast = !random.once(3)
    frames.push(frame(random, (isLast ? 0x80 : 0) | (open.length > 0 ? 0 : 2), payload))
    open = isLast ? [] : [...open, payload]
  }
  const ending = random.pick(['open', 'close', ...Object.keys(faults)])
  if (ending === 'close') frames.push(frame(random, 0x88, Buffer.of(3, 0xe8)))
  else if (ending !== 'open') frames.push(faults[ending]!(random, open.length > 0))
  if (ending !== 'open') frames.push(frame(random, open.length > 0 ? 0x80 : 0x82, Buffer.from('too late')))
  const bytes = Buffer.concat(frames)

  const model = modelReader()
  model.receiver.write(Buffer.from(bytes))
  const controls = modelReader()
  const payloads: Uint8Array[] = []
  let isInvalid = false
  const ours = new WebSocketFrames({
    payload: (chunk) => payloads.push(chunk),
    control: (part) => controls.receiver.write(part),
    invalid: () => (isInvalid = true),
  })
  const longest = random.pick([3, 20, 200, 5000, 200_000])
  for (let at = 0, end = 0; at < bytes.length; at = end)
    ours.read(bytes.subarray(at, (end = at + 1 + random.below(longest))))

  deepStrictEqual(
    { payloads: Buffer.concat(payloads), controls: controls.controls, isInvalid },
    {
      payloads: Buffer.concat([...model.messages, ...open]),
      controls: model.controls,
      isInvalid: model.receiver.errored !== null,
    },
  )
  return ending
}

function modelReader() {
  const messages: Buffer[] = []
  const controls: string[] = []
  const receiver = new Receiver({ isServer: true })
  receiver.on('message', (message: Buffer) => messages.push(message)).on('error', () => {})
  for (const kind of ['ping', 'pong'])
    receiver.on(kind, (payload: Buffer) => controls.push(`${kind} ${payload.toString('hex')}`))
  receiver.on('conclude', (status: number) => controls.push(`close ${status}`))
  return { receiver, messages, controls }
}

function frame(random: SeededRandom, first: number, payload: Uint8Array): Buffer {
  const { length } = payload
  const low = [(length >> 8) & 0xff, length & 0xff]
  const size = length < 126 ? [0x80 | length] : length < 65_536 ? [0xfe, ...low] : [0xff, 0, 0, 0, 0, 0, 1, ...low]
  const mask = random.bytes(4)
  return Buffer.concat([Buffer.of(first, ...size), mask, payload.map((byte, at) => byte ^ mask[at % 4]!)])
}
