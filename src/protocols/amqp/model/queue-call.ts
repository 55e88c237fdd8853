import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import { boolean, byType, number, object, oneOf, optional, string } from '../../../coordination/port/wire/shapes.ts'
import type { ClientDefinition } from '../../../destinations/definition.ts'
import { definitionShape } from '../../../destinations/shapes.ts'

interface AboutQueue {
  readonly address: string
  /** Names the queue in errors. */
  readonly subject: string
}

export interface DeclareRequest extends AboutQueue {
  readonly type: 'declare'
  readonly definition: ClientDefinition
  /** The session key of the client, and whose shares a new queue uses. */
  readonly client: string
  readonly owner: string
  /** The client has found the queue, and its permission to create one is not checked. */
  readonly isRepetition?: boolean | undefined
  /** The operator declares it, so the policy of the definition replaces that of the queue. */
  readonly setsPolicy?: boolean | undefined
}

export interface DeleteRequest extends AboutQueue {
  readonly type: 'delete'
  readonly ifUnused: boolean
  readonly ifEmpty: boolean
  /** The user is not known to have the permission to publish to the stream, so it must be its owner. */
  readonly reader?: string | undefined
}

type PlainRequest<Type> = AboutQueue & { readonly type: Type }

/** What the node of a client asks the node of a queue. */
export type QueueRequest = DeclareRequest | DeleteRequest | PlainRequest<'inspect'> | PlainRequest<'purge'>

export interface QueueCounts {
  /** Those that no consumer has. After a purge or a deletion: those that were removed. */
  readonly messages: number
  readonly consumers: number
}

const refusals = ['accessRefused', 'resourceLocked', 'preconditionFailed', 'notImplemented'] as const

export interface QueueRefusal {
  readonly name: (typeof refusals)[number]
  readonly why: string
}

/** Without counts and a refusal, the node does not serve the queue now. */
export interface QueueReply {
  readonly counts?: QueueCounts | undefined
  readonly refusal?: QueueRefusal | undefined
  /** Why the queue cannot be created now. */
  readonly obstacle?: string | undefined
}

const about = { address: string, subject: string }

export const queueCall: JsonCall<QueueRequest, QueueReply> = {
  request: byType<QueueRequest>({
    declare: object<DeclareRequest>({
      ...about,
      type: oneOf('declare'),
      definition: definitionShape('queue', 'stream'),
      client: string,
      owner: string,
      isRepetition: optional(boolean),
      setsPolicy: optional(boolean),
    }),
    delete: object<DeleteRequest>({
      ...about,
      type: oneOf('delete'),
      ifUnused: boolean,
      ifEmpty: boolean,
      reader: optional(string),
    }),
    inspect: object<PlainRequest<'inspect'>>({ ...about, type: oneOf('inspect') }),
    purge: object<PlainRequest<'purge'>>({ ...about, type: oneOf('purge') }),
  }),
  response: object<QueueReply>({
    counts: optional(object<QueueCounts>({ messages: number, consumers: number })),
    refusal: optional(object<QueueRefusal>({ name: oneOf(...refusals), why: string })),
    obstacle: optional(string),
  }),
}
