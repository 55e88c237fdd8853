import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import type { Message } from '../../base/message/message.ts'
import { userPropertyOf } from '../../base/message/user-properties.ts'
import type { QueueDefinition } from '../definition.ts'
import { PriorityTurns } from '../dispatch/priority-turns.ts'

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

/** A quorum queue always has two lanes. */
export function leastLanes({ declared }: QueueDefinition): number {
  return declared?.type === 'quorum' ? PriorityTurns.lanes : 1
}

/** Whether it has the priorities of a quorum queue. `x-max-priority` and the settings of an operator come first. */
export function takesTurns({ declared, priorities, lastValue }: QueueDefinition): boolean {
  return declared?.type === 'quorum' && !priorities && !lastValue
}

export function laneOf({ origin, properties }: Message, { maxPriority = usualTop }: QueueDefinition): number {
  const sent = origin.amqp?.properties && decodeContentProperties(origin.amqp.properties).priority
  const priority = Math.min(sent ?? Math.floor(Number(userPropertyOf(properties, priorityName))), maxPriority)
  if (!(priority > 0)) return 0
  if (priority <= unmerged || maxPriority <= highestTop) return priority
  return unmerged + Math.ceil(((priority - unmerged) * (highestTop - unmerged)) / (maxPriority - unmerged))
}
