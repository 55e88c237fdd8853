import type { Message } from '../../base/message/message.ts'
import { cutText } from '../../base/message/own-text.ts'
import { topicMatches } from '../../base/message/topic.ts'
import { typeOfValue } from './reported-types.ts'
import { rowText } from './row.ts'
import type { PayloadAttribute } from './settings.ts'
import { attributeLimits } from './states.ts'

/** Reads attributes from messages. Each topic remembers that no filter matches it. */
export function readValues(
  attributes: readonly PayloadAttribute[],
  message: Message,
): (readonly [name: string, value: string])[] | undefined {
  const { topic } = message
  if (topic.withoutAttributes === attributes) return undefined
  const name = topic.shown
  let values: [string, string][] | undefined
  for (const attribute of attributes) {
    if (!topicMatches(attribute.filter, name)) continue
    values ??= []
    const value = attribute.valueOf(message)
    if (value === undefined) continue
    values.push([rowText(attribute.name), rowText(cutText(String(value), attributeLimits.valueChars))])
    if (attribute.typeName !== undefined) values.push([attribute.typeName, typeOfValue(value)])
  }
  if (values === undefined) topic.withoutAttributes = attributes
  return values
}
