import { countedRoom, type NodeMemory } from './node-memory.ts'

/** The persistent sessions of the cluster, and what each node has a copy of. */
export interface FleetSize {
  readonly devices: number
  readonly sessionBytes: number
  /** Includes `retainedBytes`. */
  readonly sharedBytes: number
  readonly retainedBytes: number
  /** The part of the room that the shares let the present users take. */
  readonly usablePart: number
}

/** With fewer devices, other data would distort the averages. */
const minDevices = 1000
/** A device with three short subscriptions and a small retained message. */
const usual = { session: 2000, routes: 200, shared: 450, retained: 300 }

/**
 * About how many more devices like the present ones fit, if they go to the nodes that have room.
 * @returns also the node that is full first
 */
export function furtherDevices(
  nodes: ReadonlyMap<string, NodeMemory>,
  fleet: FleetSize,
): { readonly devices: number; readonly node: string } {
  const all = [...nodes.values()]
  const sum = (of: (memory: NodeMemory) => number): number => all.reduce((total, memory) => total + of(memory), 0)
  const others = all.length - 1
  const { devices } = fleet
  const { session, routes, shared, retained } =
    devices < minDevices
      ? usual
      : {
          session: fleet.sessionBytes / devices,
          routes: sum((memory) => memory.routes) / Math.max(1, others) / devices,
          shared: fleet.sharedBytes / devices,
          retained: fleet.retainedBytes / devices,
        }
  const count = (room: number, bytes: number): number => (room <= 0 ? 0 : room / bytes)
  /** The devices that a node can take itself while the cluster grows by `more`. Negative: their copies do not fit. */
  const takes = (memory: NodeMemory, more: number): number => {
    const room = Math.min(countedRoom(memory) - more * routes, memory.spare - more * (routes + shared))
    if (room < 0 || fleet.retainedBytes + more * retained > memory.retainedLimit) return -Infinity
    // Its own devices need no routes here.
    const own = count(room, Math.max(session - routes, 1))
    return Math.min(own, count(memory.sessionLimit - memory.sessions, session))
  }
  let fits = 0
  for (let step = 2 ** 32; step >= 1; step /= 2)
    if (sum((memory) => takes(memory, fits + step)) >= fits + step) fits += step
  const [[node]] = [...nodes].sort(([, a], [, b]) => (takes(a, fits + 1) < takes(b, fits + 1) ? -1 : 1)) as [
    [string, NodeMemory],
  ]
  return { devices: Math.max(0, Math.floor((devices + fits) * fleet.usablePart - devices)), node }
}
