import { expect, test } from 'vitest'
import { SendPages } from '../../src/mqtt/send-pages.ts'
import { SeededRandom } from '../support/random.ts'

test.each([1, 2, 3, 4])('each page has exactly the packets that were copied to it, with seed %i', (seed) => {
  const random = new SeededRandom(seed)
  const pages = new SendPages()
  const chunks = [0, 1].map(() => ({ bytes: Buffer.from(random.bytes(4000)), at: 0 }))
  const outputs = [0, 1].map(() => ({ page: pages.take(2048), expected: [] as number[] }))
  let [chunk, output] = [chunks[0]!, outputs[0]!]
  for (let step = 0; step < 3000; step++) {
    // With few lengths, different runs often end at the same positions.
    const length = 40 * (1 + random.below(2))
    const event = random.below(16)
    if (event === 0) chunk = chunks[random.below(2)]!
    if (event === 1) output = outputs[random.below(2)]!
    if (event === 2) chunk.at += length
    if (chunk.at + length > chunk.bytes.length) chunk.at = 0
    const { expected } = output
    if (expected.length + length > output.page.length) {
      expect(Buffer.compare(output.page.subarray(0, expected.length), Buffer.from(expected.splice(0)))).toBe(0)
      pages.release(output.page)
      output.page = pages.take(2048)
    }
    const packet = event === 3 ? Buffer.alloc(length, step) : chunk.bytes.subarray(chunk.at, chunk.at + length)
    if (event === 3) output.page.set(packet, expected.length)
    else pages.copy.into(output.page, expected.length, chunk.bytes, chunk.at, (chunk.at += length))
    expected.push(...packet)
  }
})

test('a run of packets takes few copies, and ends when its page is used again', () => {
  const pages = new SendPages()
  const chunk = Buffer.alloc(8000, 1)
  const page = pages.take(8000)
  // The chunk changes before each packet, so each copy leaves its own value in the page.
  for (let at = 0; at < 4000; at += 200) pages.copy.into(page, at, chunk.fill(at / 200), at, at + 200)
  expect(new Set(page.subarray(0, 4000)).size).toBe(3)
  chunk.fill(1)
  pages.release(page)
  expect(pages.take(8000).fill(2)).toBe(page)
  pages.copy.into(page, 4000, chunk, 4000, 4200)
  expect([page[3999], page[4000], page[4199]]).toEqual([2, 1, 1])
})
