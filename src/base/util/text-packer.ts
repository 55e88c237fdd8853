// Compresses short texts that resemble each other, each by itself. This is LZ77 over the UTF-8 bytes, with samples of earlier texts
// as its dictionary. zlib takes many times longer for a text of 200 bytes. The result is only for the memory of this process.
//
//   window   [ samples … │ the text ]        A match copies earlier bytes of the window.
//   step     head · more literals · literals · source · more length        The last step may end after its literals.
//   head     3 bits: literals (7: more follow) · 1 bit: there is no source · 4 bits: length - 3 (15: more follows)
//   source   a distance below 192 in one byte, or 192 × 256 + a position in two. Without one, the last distance applies again.

const samplesBytes = 12 * 1024
const maxSampleBytes = 400
const maxPosition = 64 * 256
const nearBytes = 192
const minLength = 3
const manyLiterals = 7
const sameDistance = 16
const longMatch = 15
const hashBits = 12
export const overrunBytes = 8

export class TextPacker {
  /** Has the result of `pack`, until the next call. */
  packed = new Uint8Array(0)
  #window = Buffer.alloc(0)
  #view = new DataView(this.#window.buffer, 0, 0)
  /** The last position of four bytes by their hash: first in the samples, then in a text. A position may be outdated. */
  #positions = new Uint16Array(0)
  /** Samples are only added, so all earlier results stay valid. */
  #samplesEnd = 0
  #texts = 0
  #nextSample = 1

  /** Half a surrogate pair becomes U+FFFD. @returns the length of the result in `packed` */
  pack(text: string): number {
    if (text === '') return 0
    // UTF-8 has at most three bytes for a code unit.
    this.#reserve(3 * text.length)
    return this.#packWindow(samplesBytes + this.#window.write(text, samplesBytes))
  }

  /** As `pack`, for the UTF-8 in `bytes[from, to)`. */
  packBytes(bytes: Buffer, from: number, to: number): number {
    if (from === to) return 0
    this.#reserve(to - from)
    return this.#packWindow(samplesBytes + bytes.copy(this.#window, samplesBytes, from, to))
  }

  /** Reverses `pack` of this object. @param from must have `overrunBytes` after `end` */
  unpack(from: DataView, at: number, end: number): string {
    if (at === end) return ''
    const view = this.#view
    let to = samplesBytes
    let distance = 0
    while (at < end) {
      const head = from.getUint8(at++)
      let literals = head >> 5
      if (literals === manyLiterals) {
        const more = readMore(from, at)
        literals += more
        at += moreBytes(more)
      }
      copyWords(from, at, view, to, literals)
      at += literals
      to += literals
      if (at === end && (head & (sameDistance | longMatch)) === 0) break
      if ((head & sameDistance) === 0) {
        distance = from.getUint8(at++)
        if (distance >= nearBytes) distance = to - (((distance - nearBytes) << 8) | from.getUint8(at++))
      }
      let length = (head & longMatch) + minLength
      if ((head & longMatch) === longMatch) {
        const more = readMore(from, at)
        length += more
        at += moreBytes(more)
      }
      if (distance >= 4) copyWords(view, to - distance, view, to, length)
      else for (let byte = to; byte < to + length; byte++) view.setUint8(byte, view.getUint8(byte - distance))
      to += length
    }
    return this.#window.toString(undefined, samplesBytes, to)
  }

  #reserve(textBytes: number): void {
    if (this.#window.length < samplesBytes + textBytes + overrunBytes) this.#grow(textBytes + overrunBytes)
  }

  #packWindow(end: number): number {
    const length = this.#encode(end)
    if (++this.#texts === this.#nextSample) this.#addSample(end)
    return length
  }

  #encode(end: number): number {
    const view = this.#view
    const positions = this.#positions
    let written = 0
    let literalsFrom = samplesBytes
    let distance = 0
    for (let at = samplesBytes; at + 4 <= end;) {
      const word = view.getInt32(at, true)
      const slot = slotOf(word)
      const inSamples = positions[slot]!
      const inText = positions[slot + 1]!
      if (at < maxPosition) positions[slot + 1] = at
      // The last distance needs no source, which is worth two bytes.
      let source = at - distance
      const isRepeated = distance > 0 && ((view.getInt32(source, true) ^ word) & 0xff_ffff) === 0
      let length = isRepeated ? this.#matchLength(source, at, end) : 0
      let gain = length
      if (view.getInt32(inText, true) === word && inText < at) {
        const found = this.#matchLength(inText, at, end)
        if (found - 1 > gain) {
          source = inText
          length = found
          gain = found - 1
        }
      }
      if (view.getInt32(inSamples, true) === word) {
        const found = this.#matchLength(inSamples, at, end)
        if (found - 2 > gain) {
          source = inSamples
          length = found
        }
      }
      if (length < minLength) {
        at++
        continue
      }
      const isSame = at - source === distance
      distance = at - source
      const matchBits = (isSame ? sameDistance : 0) | Math.min(length - minLength, longMatch)
      written = this.#writeLiterals(written, literalsFrom, at, matchBits)
      if (!isSame) written = this.#writeSource(written, source, distance)
      if (length - minLength >= longMatch) written = this.#writeMore(written, length - minLength - longMatch)
      literalsFrom = at += length
    }
    return literalsFrom < end ? this.#writeLiterals(written, literalsFrom, end, 0) : written
  }

  #matchLength(source: number, at: number, end: number): number {
    const window = this.#window
    const view = this.#view
    // The bytes after the samples will change.
    const most = source < samplesBytes ? Math.min(end - at, this.#samplesEnd - source) : end - at
    let length = 0
    while (length + 4 <= most && view.getInt32(source + length, true) === view.getInt32(at + length, true)) length += 4
    while (length < most && window[source + length] === window[at + length]) length++
    return length
  }

  #writeLiterals(written: number, from: number, to: number, matchBits: number): number {
    const { packed } = this
    const window = this.#window
    packed[written++] = (Math.min(to - from, manyLiterals) << 5) | matchBits
    if (to - from >= manyLiterals) written = this.#writeMore(written, to - from - manyLiterals)
    while (from < to) packed[written++] = window[from++]!
    return written
  }

  #writeSource(written: number, source: number, distance: number): number {
    const { packed } = this
    if (distance >= nearBytes) packed[written++] = nearBytes + (source >> 8)
    packed[written++] = distance >= nearBytes ? source : distance
    return written
  }

  /** Bytes that are added up. All but the last are 255. */
  #writeMore(written: number, count: number): number {
    for (; count >= 255; count -= 255) this.packed[written++] = 255
    this.packed[written++] = count
    return written
  }

  /** The samples become rarer, so that they also have texts from later times. */
  #addSample(end: number): void {
    this.#nextSample = Math.ceil(this.#nextSample * 1.5)
    const from = this.#samplesEnd
    const length = Math.min(end - samplesBytes, maxSampleBytes, samplesBytes - from)
    this.#window.copyWithin(from, samplesBytes, samplesBytes + length)
    this.#samplesEnd += length
    for (let at = from; at + 4 <= this.#samplesEnd; at++) this.#positions[slotOf(this.#view.getInt32(at, true))] = at
  }

  #grow(textBytes: number): void {
    const room = Math.max(1024, Math.ceil(1.5 * textBytes))
    const window = Buffer.alloc(samplesBytes + room)
    window.set(this.#window)
    this.#window = window
    this.#view = new DataView(window.buffer, window.byteOffset, window.length)
    // A text without matches becomes a little longer.
    this.packed = new Uint8Array(2 * room)
    if (this.#positions.length === 0) this.#positions = new Uint16Array(2 << hashBits)
  }
}

function slotOf(word: number): number {
  return (Math.imul(word, 0x9e3779b1) >>> (32 - hashBits)) << 1
}

/** Copies up to `overrunBytes` too many, which saves branches that the CPU cannot predict. */
function copyWords(from: DataView, at: number, target: DataView, to: number, length: number): void {
  const end = at + length
  do {
    target.setInt32(to, from.getInt32(at, true), true)
    target.setInt32(to + 4, from.getInt32(at + 4, true), true)
    at += overrunBytes
    to += overrunBytes
  } while (at < end)
}

function readMore(from: DataView, at: number): number {
  let count = 0
  for (; from.getUint8(at) === 255; at++) count += 255
  return count + from.getUint8(at)
}

function moreBytes(count: number): number {
  return count < 255 ? 1 : 1 + Math.floor(count / 255)
}
