import { copyBytes, sameBytes } from './bytes.ts'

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

/** `Message.properties` without the user properties that have one of these names; the same block if it has none. */
export function withoutUserProperties(block: Uint8Array, names: readonly Uint8Array[]): Uint8Array | undefined {
  let kept: Uint8Array[] | undefined
  let keptFrom = 0
  for (let at = 0; at < block.length;) {
    const start = at
    const id = block[at++]
    at = id === payloadFormatIndicator ? at + 1 : endOfText(block, at)
    if (id !== userProperty) continue
    const isNamed = isOneOf(names, block, start + 3, at)
    at = endOfText(block, at)
    if (!isNamed) continue
    ;(kept ??= []).push(block.subarray(keptFrom, start))
    keptFrom = at
  }
  if (kept === undefined) return block
  const rest = Buffer.concat([...kept, block.subarray(keptFrom)])
  return rest.length === 0 ? undefined : copyBytes(rest, 0, rest.length)
}

function isOneOf(names: readonly Uint8Array[], block: Uint8Array, start: number, end: number): boolean {
  for (const name of names) if (sameBytes(name, block, start, end)) return true
  return false
}

function endOfText(block: Uint8Array, at: number): number {
  return at + 2 + ((block[at]! << 8) | block[at + 1]!)
}
