import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import {
  array,
  boolean,
  byTag,
  number,
  object,
  oneOf,
  optional,
  string,
} from '../../../coordination/port/wire/shapes.ts'
import { errorCodeShape } from '../error-code-shape.ts'
import { configChangeShape, configEntryShape } from './configs.ts'
import type { Outcome, TopicCommand } from './topic-changes.ts'
import type { ReadinessRequest } from './topic-readiness.ts'

/** What one node asks another about a topic. A topic is created on the node of the client, so `create` is never sent. */
export type TopicRequest = Exclude<TopicCommand, { action: 'create' }> | ReadinessRequest

type RequestTo<Action> = Extract<TopicRequest, { action: Action }>

const command = { base: string, owner: string, validatesOnly: optional(boolean) }
const plainCommand = object<RequestTo<'delete' | 'describe'>>({ ...command, action: oneOf('delete', 'describe') })

export const topicCall: JsonCall<TopicRequest, Outcome> = {
  request: byTag<TopicRequest, 'action'>('action', 'refused', {
    grow: object<RequestTo<'grow'>>({ ...command, action: oneOf('grow'), count: number }),
    alter: object<RequestTo<'alter'>>({
      ...command,
      action: oneOf('alter'),
      configs: array(configChangeShape),
      isIncremental: boolean,
    }),
    delete: plainCommand,
    describe: plainCommand,
    await: object<ReadinessRequest>({ action: oneOf('await'), base: string, isNew: boolean }),
  }),
  response: object<Outcome>({
    errorCode: errorCodeShape,
    errorMessage: optional(string),
    configs: optional(array(configEntryShape)),
  }),
}
