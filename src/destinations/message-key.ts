import type { Message } from '../message/message.ts'
import { userPropertyOf } from '../message/user-properties.ts'
import { recordKeyOf } from './log/record-form.ts'

export type KeyOf = (message: Message) => string

/** The key of a Kafka record comes first. @param expression `Definition.key` */
export function keyFunction(expression: string): KeyOf {
  const keyOf = parseKey(expression)
  return (message) => recordKeyOf(message) ?? keyOf(message)
}

function parseKey(expression: string): KeyOf {
  const argument = expression.slice(expression.indexOf(':') + 1)
  if (expression.startsWith('level:')) {
    const level = Number(argument)
    return ({ topic }) => topic.shown.split('/', level)[level - 1] ?? topic.name
  }
  if (!expression.startsWith('property:')) return ({ topic }) => topic.name
  const name = Buffer.from(argument)
  return ({ topic, properties }) => userPropertyOf(properties, name) ?? topic.name
}
