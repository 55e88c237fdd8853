import type { ReceivedRow } from '../tables.ts'

/** Store formats up to 9 and wire version 4 have this prefix and an inherited epoch in place of the node of some serials. */
export const inheritedPrefix = '\0inherited/'

/** Undefined: the text is the name of a node. */
export function inheritedEpochOf(node: string): number | undefined {
  return node.startsWith(inheritedPrefix) ? Number(node.slice(inheritedPrefix.length)) : undefined
}

export function convertInheritedEpoch(row: ReceivedRow): ReceivedRow {
  const epoch = 'node' in row ? inheritedEpochOf(row.node) : undefined
  return epoch === undefined ? row : { kind: 'inherited', epoch }
}
