// Control characters and Unicode non-characters are the "disallowed code points" of MQTT 5.0, 1.5.4. A receiver may treat them as
// a malformed packet, and libmosquitto does: U+0000 to U+001F, U+007F to U+009F, U+FDD0 to U+FDEF, and the last two code points of
// every plane.
import type { Message } from './message.ts'
import { PropertyId } from './message-properties.ts'
import { MqttError, Reason } from './reason.ts'
import { disallowedAt, findDisallowed } from './text.ts'
import { endOfText } from './user-properties.ts'

const { payloadFormatIndicator, correlationData, userProperty } = PropertyId
const space = 0x20

/** Whether the topic or a string property has a disallowed code point. */
export function hasDisallowedText({ topic, properties }: Message): boolean {
  return topic.hasDisallowedText || (properties !== undefined && hasDisallowedProperty(properties))
}

/** @param block as `Message.properties` */
export function hasDisallowedProperty(block: Uint8Array): boolean {
  return findInProperties(block, false)
}

/** Overwrites the disallowed code points in the strings of a block such as `Message.properties`; see `blankText`. */
export function blankProperties(block: Uint8Array): Uint8Array {
  findInProperties(block, true)
  return block
}

/** Overwrites each byte of a disallowed code point with a space. Lengths stay the same, so a packet that fitted still fits. */
export function blankText(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array {
  for (let at = findDisallowed(bytes, start, end); at >= 0; at = findDisallowed(bytes, at, end))
    bytes.fill(space, at, at + disallowedAt(bytes, at))
  return bytes
}

function findInProperties(block: Uint8Array, blanks: boolean): boolean {
  for (let at = 0; at < block.length;) {
    const id = block[at++]
    if (id === payloadFormatIndicator) at++
    else if (id === correlationData) at = endOfText(block, at)
    else
      for (let strings = id === userProperty ? 2 : 1; strings > 0; strings--) {
        const start = at + 2
        at = endOfText(block, at)
        if (blanks) blankText(block, start, at)
        else if (findDisallowed(block, start, at) >= 0) return true
      }
  }
  return false
}

/** Mosquitto answers such a PUBLISH or will with the same reason code. */
export const disallowedText = new MqttError(
  Reason.malformedPacket,
  'MQTT-1.5.4',
  'the topic or a property contains a control character or a Unicode non-character',
  { remedy: 'remove the character in the publisher, or turn listeners.rejectControlCharacters off' },
)
