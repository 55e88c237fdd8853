import { sameBytes } from './bytes.ts'

const userProperty = 0x26
const payloadFormatIndicator = 0x01
// A leading U+FEFF is part of the text [MQTT-1.5.4-3].
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })

/**
 * The first value of a user property in `Message.properties`, without decoding the others.
 * @param name in UTF-8
 */
export function userPropertyOf(block: Uint8Array | undefined, name: Uint8Array): string | undefined {
  if (block === undefined) return undefined
  for (let at = 0; at < block.length;) {
    const id = block[at++]
    const start = at + 2
    at = id === payloadFormatIndicator ? at + 1 : endOfText(block, at)
    if (id !== userProperty) continue
    const end = endOfText(block, at)
    if (sameBytes(name, block, start, at)) return decoder.decode(block.subarray(at + 2, end))
    at = end
  }
  return undefined
}

function endOfText(block: Uint8Array, at: number): number {
  return at + 2 + ((block[at]! << 8) | block[at + 1]!)
}
