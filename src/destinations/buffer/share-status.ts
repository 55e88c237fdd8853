import {
  nullable,
  objectWith,
  type ObjectWith,
  string,
  type TypeOf,
  unionByType,
} from '../../coordination/port/wire/shapes.ts'
import { quantity } from '../shapes.ts'

/** What is left of a user's share of a buffer. */
export type ShareLeft = ObjectWith<typeof left>
const left = {
  /** Null stands for each user that has no figure of its own. */
  user: nullable(string),
  bytes: quantity,
  /** A message up to this size is accepted while any of the share is left. */
  smallBytes: quantity,
}

/** What all nodes learn about a user's share of a buffer, once for each filter of the buffer. Its JSON is the key of the announcement. */
export type ShareStatus = TypeOf<typeof shareStatusShape>
// A status of an unknown type would count as a share that is used up.
export const shareStatusShape = unionByType('refused', {
  usedUp: objectWith({ address: string, filter: string, user: string }),
  left: objectWith({ address: string, filter: string, ...left }),
})
