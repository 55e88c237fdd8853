/** The settings that can decide how many devices a node has room for. Nodes announce the index. */
export const limitKeys = ['memory.limitBytes', '--max-old-space-size', 'limits.sessionBytes'] as const

/** The memory of a node for devices, in bytes. */
export interface NodeMemory {
  /** For `sessions`. `routes` can use what they leave. */
  readonly limit: number
  /** Its own sessions. */
  readonly sessions: number
  /** The subscriptions and claims of the other nodes. */
  readonly routes: number
  /** What the process is measured to have room for; may be negative. */
  readonly spare: number
  /** The values of `limits.sessionBytes` and `limits.retainedBytes`. */
  readonly sessionLimit: number
  readonly retainedLimit: number
  /** An index of `limitKeys`. */
  readonly key: number
}

/** Routes have this part beyond the limit, so that a node that is full of its own sessions does not stop the others. */
const routesPart = 1 / 4
/** The part of the limit by which known devices may exceed the room. */
const marginPart = 1 / 10

/** The room for further sessions and routes, by their counted sizes. Sessions that have moved here can exceed the limit. */
export function countedRoom({ limit, sessions, routes }: Pick<NodeMemory, 'limit' | 'sessions' | 'routes'>): number {
  return Math.max(0, limit - sessions) + routesPart * limit - routes
}

/** The room for further devices, on this node or on others. */
export function roomOf(memory: NodeMemory): number {
  return Math.min(countedRoom(memory), memory.spare)
}

/** The part of the counted room that is in use. */
export function countedFill(memory: NodeMemory): number {
  return 1 - countedRoom(memory) / countedRoom({ limit: memory.limit, sessions: 0, routes: 0 })
}

export function marginOf({ limit }: NodeMemory): number {
  return marginPart * limit
}

/** For example `memory.limitBytes of node b`. */
export function limitText(node: string, { key }: NodeMemory): string {
  return `${limitKeys[key] ?? limitKeys[0]} of node ${node}`
}
