// @run alone
import { describe, expect, test } from 'vitest'
import { bodyOfSinglePacket, FrameDecoder, type FrameSink } from '../../src/mqtt/frame-decoder.ts'
import { SeededRandom } from '../support/random.ts'
import { cutAt } from './compare.ts'
import { hex } from './test-connection.ts'

/** Records frames. `onFrame` runs at each frame. */
class Sink implements FrameSink {
  readonly frames: string[] = []
  readonly admitted: [first: number, length: number][] = []
  onFrame: ((frame: string) => void) | undefined = undefined
  refuse: ((first: number, length: number) => boolean) | undefined = undefined

  checkHeader(first: number, length: number): void {
    this.admitted.push([first, length])
    if (this.refuse?.(first, length)) throw new Error(`refused ${length}`)
  }

  frame(chunk: Uint8Array, start: number, body: number, end: number): void {
    const frame = `${show(chunk, start, body)}|${show(chunk, body, end)}`
    this.frames.push(frame)
    this.onFrame?.(frame)
  }
}

function show(chunk: Uint8Array, start: number, end: number): string {
  return Buffer.from(chunk.subarray(start, end)).toString('hex')
}

/** A frame with content of this length, filled with its number. */
function frameOf(number: number, length: number): Buffer {
  const header = [0x30]
  let rest = length
  for (; rest > 127; rest >>= 7) header.push((rest & 127) | 128)
  return Buffer.concat([Uint8Array.from([...header, rest]), Buffer.alloc(length, number)])
}

describe('a single packet', () => {
  test.each([0, 1, 127, 128, 129, 255, 256, 16_383])(
    'of %i bytes is recognized only if it fills the chunk',
    (length) => {
      const frame = frameOf(0, length)
      expect(bodyOfSinglePacket(frame)).toBe(frame.length - length)
      expect(bodyOfSinglePacket(Buffer.concat([frame, hex('c0')]))).toBe(0)
      for (let end = 0; end < frame.length; end++) if (bodyOfSinglePacket(frame.subarray(0, end))) expect.fail(`${end}`)
    },
  )

  test.each([
    ['a length of three bytes', frameOf(0, 16_384)],
    ['the start of such a packet', frameOf(0, 16_384).subarray(0, 3 + 16_384)],
    ['a length that is longer than needed', hex('308100aa')],
  ])('is left to the decoder with %s', (_name, chunk) => expect(bodyOfSinglePacket(chunk)).toBe(0))
})

describe('frames', () => {
  test('are complete, and stay unchanged, if reads go into `room` and the decoder is held at any time', () => {
    const random = new SeededRandom(1)
    const sent = Array.from({ length: 60 }, (_, n) => frameOf(n, random.pick([0, 200, 40_000, 100_000, 700_000])))
    const [all, frames, partial] = [Buffer.concat(sent), [] as Uint8Array[], { bytes: 0 }]
    const decoder = new FrameDecoder(
      { checkHeader() {}, frame: (chunk, start, _, end) => frames.push(chunk.subarray(start, end)) },
      partial,
    )
    let inPlace = 0
    for (let at = 0; at < all.length;) {
      const room = decoder.freeSpace()
      const into = room ?? Buffer.alloc(65_536)
      const length = all.copy(into, 0, at, at + random.pick([1, 1400, 50_000, 500_000]))
      if (random.below(8) === 0) decoder.hold()
      decoder.receive(into.subarray(0, length))
      if (random.below(2) === 0) decoder.release()
      if (room) inPlace += length
      at += length
    }
    decoder.release()
    expect(frames.map((frame, n) => sent[n]!.equals(frame))).toEqual(sent.map(() => true))
    expect([inPlace > all.length / 3, partial.bytes]).toEqual([true, 0])
  })

  test('`receive` tells whether a chunk has completed a packet', () => {
    const framer = new FrameDecoder(new Sink())
    const results = ['30', '02', 'aa', 'bb30', '00', 'c00030'].map((chunk) => framer.receive(hex(chunk)))
    expect(results).toEqual([false, false, false, true, true, true])
  })

  test.each<[name: string, chunks: string[], frames: string[]]>([
    ['one', ['c000'], ['c000|']],
    ['two in a chunk', ['c000 3001aa'], ['c000|', '3001|aa']],
    ['one in two chunks', ['3002aa', 'bb'], ['3002|aabb']],
    ['one byte by byte', ['30', '02', 'aa', 'bb'], ['3002|aabb']],
    ['a long header byte by byte', ['30', '80', '80', '01', '00'.repeat(16_384)], [`30808001|${'00'.repeat(16_384)}`]],
    ['the end of one and the start of another', ['3002aa', 'bb30', '01cc'], ['3002|aabb', '3001|cc']],
    ['a whole one between two halves', ['3001', 'aac0003001', 'bb'], ['3001|aa', 'c000|', '3001|bb']],
    ['empty chunks', ['', '30', '', '01', '', 'aa', ''], ['3001|aa']],
    ['an empty one over two chunks', ['c0', '00c000'], ['c000|', 'c000|']],
    ['nothing before the end', ['3003aabb'], []],
  ])('%s', (_name, chunks, frames) => {
    const sink = new Sink()
    const framer = new FrameDecoder(sink)
    for (const chunk of chunks) framer.receive(hex(chunk))
    expect(sink.frames).toEqual(frames)
  })

  test.each([0, 1, 126, 127, 128, 129, 16_382, 16_383, 16_384, 2_097_151, 2_097_152])('of %i bytes', (length) => {
    const frame = frameOf(7, length)
    for (const cuts of [[], [1], [2], [3], [4], [5], [frame.length - 1]]) {
      const sink = new Sink()
      const framer = new FrameDecoder(sink)
      for (const chunk of cutAt(Buffer.concat([frame, hex('c000')]), cuts)) framer.receive(chunk)
      expect(sink.frames.map((it) => it.length)).toEqual([frame.length * 2 + 1, 5])
    }
  })

  test('copies a large frame once, although it arrives in a thousand chunks', () => {
    const sink = new Sink()
    const framer = new FrameDecoder(sink)
    const frame = Buffer.from(Array.from({ length: 1_000_000 }, (_, at) => at & 255))
    const whole = Buffer.concat([hex('30c0843d'), frame, hex('c000')])
    for (let at = 0; at < whole.length; at += 1009) framer.receive(whole.subarray(at, at + 1009))
    expect(sink.frames).toEqual([`30c0843d|${frame.toString('hex')}`, 'c000|'])
    expect(sink.admitted.filter(([first]) => first === 0x30)).toEqual([
      [0x30, 1_000_000],
      [0x30, 1_000_000],
    ])
  })
})

describe('a declared length', () => {
  test.each<[name: string, bytes: string]>([
    ['of five bytes', '10ffffffff01'],
    ['of four bytes that goes on', '10ffffffff'],
    ['of two bytes for 0', '108000'],
    ['of four bytes for 127', '10ff808000'],
    ['of three bytes for 128', '10808100'],
  ])('%s is refused, in chunks of any size', (_name, text) => {
    const bytes = hex(text)
    for (let cut = 1; cut <= bytes.length; cut++) {
      const framer = new FrameDecoder(new Sink())
      const chunks = cutAt(bytes, [cut])
      expect(() => chunks.forEach((chunk) => framer.receive(chunk)), `cut at ${cut}`).toThrow(/remaining length/)
    }
    const framer = new FrameDecoder(new Sink())
    expect(() => bytes.forEach((byte) => framer.receive(Uint8Array.of(byte)))).toThrow(/remaining length/)
  })

  test('is refused before the packet is read, also when its header arrives byte by byte', () => {
    for (const cuts of [[], [1], [2], [3], [4], [1, 2, 3, 4]]) {
      const sink = new Sink()
      sink.refuse = (_first, length) => length > 65_536
      const framer = new FrameDecoder(sink)
      const chunks = cutAt(hex('10ffffff7f'), cuts)
      expect(() => chunks.forEach((chunk) => framer.receive(chunk))).toThrow('refused 268435455')
      expect(sink.frames).toEqual([])
    }
  })

  test('is not needed to refuse a first byte', () => {
    const sink = new Sink()
    sink.refuse = (first) => first !== 0x10
    expect(() => new FrameDecoder(sink).receive(hex('30'))).toThrow('refused 0')
    expect(() => new FrameDecoder(sink).receive(hex('c0ff'))).toThrow('refused 0')
  })

  test('allocates no memory in advance', () => {
    const before = process.memoryUsage().arrayBuffers
    const framers = Array.from({ length: 1000 }, () => new FrameDecoder(new Sink()))
    for (const framer of framers) for (const byte of hex('30ffffff7f 00 01 61')) framer.receive(Uint8Array.of(byte))
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(4_000_000)
  })
})

describe('hold and release', () => {
  test('in the middle of a chunk: the rest follows later in order, and so do later chunks', () => {
    const sink = new Sink()
    const framer = new FrameDecoder(sink)
    sink.onFrame = (frame) => frame === '3001|02' && framer.hold()
    framer.receive(hex('300101 300102 300103 3001'))
    framer.receive(hex('04 3001'))
    expect(sink.frames).toEqual(['3001|01', '3001|02'])
    framer.release()
    framer.receive(hex('05'))
    expect(sink.frames).toEqual(['3001|01', '3001|02', '3001|03', '3001|04', '3001|05'])
  })

  test('releases that hold again at each packet', () => {
    const sink = new Sink()
    const framer = new FrameDecoder(sink)
    sink.onFrame = () => framer.hold()
    framer.receive(hex('300101 300102 3001'))
    framer.receive(hex('03 300104'))
    for (const number of [1, 2, 3, 4]) {
      expect(sink.frames.at(-1)).toBe(`3001|0${number}`)
      framer.release()
    }
    expect(sink.frames.length).toBe(4)
  })

  test('returns nothing after it was closed, held or not', () => {
    const sink = new Sink()
    const framer = new FrameDecoder(sink)
    sink.onFrame = () => framer.close()
    framer.receive(hex('300101 300102 30'))
    framer.release()
    expect(sink.frames).toEqual(['3001|01'])
  })

  test('returns each packet once, complete and in order, for any chunks and holds', () => {
    for (let seed = 0; seed < 2000; seed++) {
      const random = new SeededRandom(seed)
      const lengths = Array.from({ length: 1 + random.below(8) }, () => random.pick([0, 1, 2, 5, 127, 128, 300]))
      const frames = lengths.map((length, number) => frameOf(number, length))
      const bytes = Buffer.concat(frames)
      const cuts = Array.from({ length: random.below(6) }, () => random.below(bytes.length + 1)).sort((a, b) => a - b)
      const sink = new Sink()
      const framer = new FrameDecoder(sink)
      let held = false
      sink.onFrame = () => {
        if (held) expect.fail(`seed ${seed}: a packet came while they were held`)
        if (!random.once(3)) return
        held = true
        framer.hold()
      }
      for (const chunk of cutAt(bytes, cuts)) {
        framer.receive(chunk)
        if (!held || random.once(2)) continue
        held = false
        framer.release()
      }
      for (let times = 0; held && times <= frames.length; times++) {
        held = false
        framer.release()
      }
      const whole = frames.map((frame) => frame.toString('hex'))
      expect(
        sink.frames.map((frame) => frame.replace('|', '')),
        `seed ${seed}`,
      ).toEqual(whole)
    }
  })
})
