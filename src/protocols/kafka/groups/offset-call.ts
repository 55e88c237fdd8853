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
  tuple,
} from '../../../coordination/port/wire/shapes.ts'
import { pendingTransactionShape } from '../../../destinations/stream/pending-offsets.ts'
import { errorCodeShape } from '../error-code-shape.ts'
import type { OffsetCall, OffsetResult } from './stored-offsets.ts'

type CallTo<Type> = Extract<OffsetCall, { type: Type }>

const inPartition = { address: string, group: string, owner: string, epoch: optional(number) }

/** A call to the `StoredOffsets` of a node. */
export const offsetCall: JsonCall<OffsetCall, OffsetResult> = {
  request: byTag<OffsetCall, 'type'>('type', 'refused', {
    commit: object<CallTo<'commit'>>({ ...inPartition, type: oneOf('commit'), offset: number, metadata: string }),
    prepare: object<CallTo<'prepare'>>({
      ...inPartition,
      type: oneOf('prepare'),
      transaction: pendingTransactionShape,
      offset: number,
      metadata: string,
      isUnfenced: optional(boolean),
    }),
    fetch: object<CallTo<'fetch'>>({ ...inPartition, type: oneOf('fetch'), isStable: optional(boolean) }),
    delete: object<CallTo<'delete'>>({ ...inPartition, type: oneOf('delete') }),
    list: object<CallTo<'list'>>({ type: oneOf('list'), tenant: optional(string), group: optional(string) }),
    keep: object<CallTo<'keep'>>({ type: oneOf('keep'), keys: array(string) }),
    barrier: object<CallTo<'barrier'>>({ type: oneOf('barrier') }),
  }),
  response: object<OffsetResult>({
    error: errorCodeShape,
    offset: optional(number),
    metadata: optional(string),
    fencedBy: optional(number),
    isUnfenced: optional(boolean),
    rows: optional(array(tuple(string, string))),
  }),
}
