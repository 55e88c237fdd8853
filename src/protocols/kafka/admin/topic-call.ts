import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import {
  array,
  boolean,
  byTag,
  number,
  type ObjectWith,
  objectWith,
  oneOf,
  optional,
  string,
  type TypeOf,
} from '../../../coordination/port/wire/shapes.ts'
import type { StreamDefinition } from '../../../destinations/definition.ts'
import { errorCodeShape } from '../error-code-shape.ts'
import { configChangeShape, configEntryShape } from './configs.ts'

const command = { base: string, owner: string, validatesOnly: optional(boolean) }
const plainCommand = objectWith({ ...command, action: oneOf('delete', 'describe') })
const commands = {
  grow: objectWith({ ...command, action: oneOf('grow'), count: number }),
  alter: objectWith({ ...command, action: oneOf('alter'), configs: array(configChangeShape), isIncremental: boolean }),
  delete: plainCommand,
  describe: plainCommand,
}
type SentCommand = TypeOf<(typeof commands)[keyof typeof commands]>

/** A topic is created on the node of the client, so `create` is never sent. */
export type TopicCommand =
  | SentCommand
  | (ObjectWith<typeof command> & {
      readonly action: 'create'
      readonly count: number
      readonly definition: StreamDefinition
    })

/** Asks a node to answer when it is ready for the clients of a topic that has changed. */
export type ReadinessRequest = TypeOf<typeof readiness>
const readiness = objectWith({
  action: oneOf('await'),
  base: string,
  /** The topic was just created, so its partitions move by themselves if they are not spread evenly. */
  isNew: boolean,
})

/** What one node asks another about a topic. */
export type TopicRequest = SentCommand | ReadinessRequest
const request = byTag<TopicRequest, 'action'>('action', 'refused', { ...commands, await: readiness })

export type Outcome = TypeOf<typeof response>
const response = objectWith({
  errorCode: errorCodeShape,
  errorMessage: optional(string),
  configs: optional(array(configEntryShape)),
})

export const topicCall: JsonCall<TopicRequest, Outcome> = { request, response }
