import { inheritedEpochOf } from '../handover/snapshot-frame.ts'
import type { ReceivedRow } from '../tables.ts'

/** Formats up to 9 store an inherited epoch as a snapshot frame has it: in place of the node of some serials. */
export function convertInheritedEpoch(row: ReceivedRow): ReceivedRow {
  const epoch = 'node' in row ? inheritedEpochOf(row.node) : undefined
  return epoch === undefined ? row : { kind: 'inherited', epoch }
}
