// In a cluster, a bridge may continue on another node. Its births are there already, as certificates. So its state needs to say only
// which ones were current, and where each sequence has stopped.

import type { BrokerServices } from '../../clients/broker-services.ts'
import { type EdgeNode, type EdgeNodes, hashOf } from '../../payloads/formats/sparkplug/edge-nodes.ts'
import { birthTopic, certificateTopic } from '../../payloads/formats/sparkplug/topic.ts'

interface LeftEdge {
  readonly name: string
  readonly owner: string
  /** `EdgeSequence.position` */
  readonly position: number
  readonly births: readonly (readonly [device: string, hash: number])[]
}

/** What a bridge stores between two connections. */
export interface LeftBirths {
  /** In Unix milliseconds. */
  readonly atMs: number
  readonly edges: readonly LeftEdge[]
}

/** Keeps the state of a bridge small. */
const maxLeftBirths = 20_000

/** Carries births from one connection of a bridge to the next. */
export class BridgedBirths {
  readonly #parts: Pick<BrokerServices, 'retained' | 'clock'>
  readonly #edges: EdgeNodes
  readonly #startMs: number
  /** By name. Each is read at its next message, so that a connection does not begin with all of that work. */
  readonly #waiting = new Map<string, LeftEdge & { readonly client: string }>()

  constructor(parts: Pick<BrokerServices, 'retained' | 'clock'>, edges: EdgeNodes) {
    this.#parts = parts
    this.#edges = edges
    this.#startMs = parts.clock.wall()
  }

  /** Removes the edge nodes of a bridge. Undefined: none of their births can continue. */
  leave(client: string, own: readonly EdgeNode[]): LeftBirths | undefined {
    const left: LeftEdge[] = []
    for (const { client: bridge, ...edge } of this.#waiting.values())
      if (bridge === client && this.#waiting.delete(edge.name)) left.push(edge)
    for (const edge of own) {
      const { name, owner } = edge
      const { position } = edge.sequence
      const births = [...edge.births].flatMap(([device, { qos, hash }]) => (qos > 0 ? [[device, hash] as const] : []))
      if (position !== undefined && births.length > 0) left.push({ name, owner, position, births })
      this.#edges.remove(edge)
    }
    let count = 0
    const edges = left.filter(({ births }) => (count += births.length) <= maxLeftBirths)
    return edges.length > 0 ? { atMs: this.#parts.clock.wall(), edges } : undefined
  }

  resume(client: string, { atMs, edges }: LeftBirths, continues: (edge: string, device: string) => boolean): void {
    // What is older than this process may be from a backup.
    if (atMs < this.#startMs) return
    for (const edge of edges) {
      const births = edge.births.filter(([device]) => continues(edge.name, device))
      if (births.length > 0 && !this.#edges.all.has(edge.name))
        this.#waiting.set(edge.name, { ...edge, births, client })
    }
  }

  /** Restores the births of an edge node that waits. @returns the client id of its bridge */
  take(name: string): string | undefined {
    const left = this.#waiting.get(name)
    if (left === undefined) return undefined
    this.#waiting.delete(name)
    for (const [device, hash] of left.births) {
      const payload = certifiedBirth(this.#parts.retained, name, device, hash)
      if (payload) this.#edges.restore({ edge: name, device, kind: 'BIRTH' }, payload, left.owner, left.position)
      // A newer NBIRTH ends the births of the devices too.
      else if (device === '') break
    }
    return left.client
  }

  keepOnly(isKept: (edge: string) => boolean): void {
    for (const name of this.#waiting.keys()) if (!isKept(name)) this.#waiting.delete(name)
  }
}

/** The payload of a birth, unless its certificate is missing or that of another one. */
export function certifiedBirth(
  retained: BrokerServices['retained'],
  edge: string,
  device: string,
  hash: number,
): Uint8Array | undefined {
  const topic = { edge, device, kind: 'BIRTH' } as const
  const payload = retained.get(certificateTopic(birthTopic(topic)))?.payload()
  return payload && hashOf(topic, payload) === hash ? payload : undefined
}
