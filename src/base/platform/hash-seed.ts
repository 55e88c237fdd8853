import { randomBytes } from 'node:crypto'

/**
 * Keeps clients from choosing keys that collide in a hash table, as V8's own seed does for a map. No result or order may depend on it,
 * or simulations would not replay.
 */
export const hashSeed = randomBytes(4).readInt32LE()
