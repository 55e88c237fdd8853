import { decodeContentProperties } from '../../message/amqp/content-properties.ts'
import type { Message } from '../../message/message.ts'
import { userPropertyOf } from '../../message/user-properties.ts'
import type { QueueDefinition } from '../definition.ts'

const priorityName = Buffer.from('priority')
const usualTop = 9
/** Many AMQP clients use 0 to 10. Each further lane would cost each such queue memory and time. */
const highestTop = 10
/** With a high `maxPriority`, clients often use only the first few priorities, so these keep lanes of their own. */
const unmerged = 5

/** The number of lanes of a queue that has or had priorities. */
export function laneCount({ maxPriority = usualTop }: QueueDefinition): number {
  return (maxPriority > usualTop ? highestTop : usualTop) + 1
}

export function laneOf({ origin, properties }: Message, { maxPriority = usualTop }: QueueDefinition): number {
  const sent = origin.amqpProperties && decodeContentProperties(origin.amqpProperties).priority
  const priority = Math.min(sent ?? Math.floor(Number(userPropertyOf(properties, priorityName))), maxPriority)
  if (!(priority > 0)) return 0
  if (priority <= unmerged || maxPriority <= highestTop) return priority
  return unmerged + Math.ceil(((priority - unmerged) * (highestTop - unmerged)) / (maxPriority - unmerged))
}
