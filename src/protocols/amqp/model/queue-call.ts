import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import {
  boolean,
  number,
  objectWith,
  oneOf,
  optional,
  string,
  type TypeOf,
  unionByType,
} from '../../../coordination/port/wire/shapes.ts'
import { definitionShape } from '../../../destinations/definition.ts'

/** `subject` names the queue in errors. */
const about = { address: string, subject: string }

/** What the node of a client asks the node of a queue. */
export type QueueRequest = TypeOf<typeof request>
const request = unionByType('ignored', {
  declare: objectWith({
    ...about,
    definition: definitionShape('queue', 'stream'),
    /** The session key of the client, and whose shares a new queue uses. */
    client: string,
    owner: string,
    /** The client has found the queue, and its permission to create one is not checked. */
    isRepetition: optional(boolean),
    /** The operator declares it, so the policy of the definition replaces that of the queue. */
    setsPolicy: optional(boolean),
  }),
  delete: objectWith({
    ...about,
    ifUnused: boolean,
    ifEmpty: boolean,
    /** The user is not known to have the permission to publish to the stream, so it must be its owner. */
    reader: optional(string),
  }),
  inspect: objectWith(about),
  purge: objectWith(about),
})

export type DeclareRequest = Extract<QueueRequest, { type: 'declare' }>
export type DeleteRequest = Extract<QueueRequest, { type: 'delete' }>

/** Without counts and a refusal, the node does not serve the queue now. */
export type QueueReply = TypeOf<typeof response>
const response = objectWith({
  /** `messages` are those that no consumer has. After a purge or a deletion, they are those that were removed. */
  counts: optional(objectWith({ messages: number, consumers: number })),
  refusal: optional(
    objectWith({ name: oneOf('accessRefused', 'resourceLocked', 'preconditionFailed', 'notImplemented'), why: string }),
  ),
  /** Why the queue cannot be created now. */
  obstacle: optional(string),
})

export type QueueCounts = NonNullable<QueueReply['counts']>
export type QueueRefusal = NonNullable<QueueReply['refusal']>

export const queueCall: JsonCall<QueueRequest, QueueReply> = { request, response }
