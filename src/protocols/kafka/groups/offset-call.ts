import type { JsonCall } from '../../../coordination/port/node-calls.ts'
import {
  array,
  boolean,
  number,
  objectWith,
  optional,
  string,
  tuple,
  type TypeOf,
  unionByType,
} from '../../../coordination/port/wire/shapes.ts'
import { pendingOffsetFields } from '../../../destinations/stream/pending-offsets.ts'
import { errorCodeShape } from '../error-code-shape.ts'

const inPartition = {
  address: string,
  group: string,
  owner: string,
  /** Undefined: the group has no members. */
  epoch: optional(number),
}

export type OffsetCall = TypeOf<typeof request>
const request = unionByType('refused', {
  commit: objectWith({ ...inPartition, offset: number, metadata: string }),
  /** For `isUnfenced`, see `UnfencedReads`. */
  prepare: objectWith({ ...inPartition, ...pendingOffsetFields, isUnfenced: optional(boolean) }),
  /** `isStable`: whether a pending offset makes the client wait. Undefined: its version of the request cannot say so. */
  fetch: objectWith({ ...inPartition, isStable: optional(boolean) }),
  delete: objectWith(inPartition),
  /** Without `group`, it lists all. */
  list: objectWith({ tenant: optional(string), group: optional(string) }),
  /** The groups with these keys have members, so their offsets must not expire. */
  keep: objectWith({ keys: array(string) }),
  /** See `Barriers`. */
  barrier: objectWith({}),
})

export type CallTo<Type> = Extract<OffsetCall, { type: Type }>
export type PartitionCall = Extract<OffsetCall, { address: string }>
export type PartitionAction<Call = PartitionCall> = Call extends unknown ? Omit<Call, keyof typeof inPartition> : never
export type GroupPartition = readonly [group: string, address: string]

export type OffsetResult = TypeOf<typeof response>
const response = objectWith({
  error: errorCodeShape,
  offset: optional(number),
  metadata: optional(string),
  /** The other epoch that has caused the error. */
  fencedBy: optional(number),
  /** The fetch has not stored its epoch. See `UnfencedReads`. */
  isUnfenced: optional(boolean),
  rows: optional(array(tuple<GroupPartition>(string, string))),
})

/** A call to the `StoredOffsets` of a node. */
export const offsetCall: JsonCall<OffsetCall, OffsetResult> = { request, response }
