/** FNV-1a of a text, with mixed bits. The same on all nodes and in all releases. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return mix(hash)
}

/** Lets each bit of a 32-bit number affect all bits of the result. */
export function mix(value: number): number {
  value = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35)
  return (value ^ (value >>> 16)) >>> 0
}

/** Nodes in the order in which they are responsible for a key (rendezvous hashing). */
export function rankedNodes(nodes: readonly string[], key: string): string[] {
  return nodes.toSorted((a, b) => hashOf(`${b}/${key}`) - hashOf(`${a}/${key}`) || (a < b ? -1 : 1))
}
