import type { LiveNode, LiveSample } from '../api/dashboard.ts'
import type { Clock } from '../../base/host.ts'
import { timeText } from '../../base/platform/host.ts'
import type { EventStream } from '../../base/platform/http/event-stream.ts'

interface FeedParts {
  readonly clock: Pick<Clock, 'every' | 'wall'>
  /** All nodes, this one first. */
  readonly nodes: () => readonly string[]
  /** Undefined, or rejects: the node does not answer. */
  readonly sampleOf: (node: string) => Promise<LiveSample | undefined>
}

/** The samples for one event by node; undefined until the node has answered. */
type Round = Map<string, LiveSample | undefined>

/** Each viewer uses one of the connections of the admin listener, which may be only 64. */
export const maxViewers = 16

/** Sends the samples of all nodes to all viewers once per second. Without viewers it does nothing. */
export class LiveFeed {
  readonly #parts: FeedParts
  readonly #viewers = new Map<EventStream, () => Promise<boolean>>()
  /** Nodes with an open request. They get no other one, and later events do not wait for them. */
  readonly #asked = new Set<string>()
  #round: Round | undefined
  #latest: string | undefined
  #stopTimer: (() => void) | undefined

  constructor(parts: FeedParts) {
    this.#parts = parts
  }

  get isFull(): boolean {
    return this.#viewers.size >= maxViewers
  }

  /** @param isLoggedIn asked each second, and never rejects */
  add(viewer: EventStream, isLoggedIn: () => Promise<boolean>): void {
    if (this.isFull) return viewer.end()
    this.#viewers.set(viewer, isLoggedIn)
    viewer.onClose(() => this.#remove(viewer))
    if (this.#latest !== undefined) viewer.send(this.#latest)
    if (this.#stopTimer) return
    this.#stopTimer = this.#parts.clock.every(1000, () => void this.#tick())
    void this.#tick()
  }

  endLoggedOut(): void {
    for (const [viewer, isLoggedIn] of this.#viewers)
      void isLoggedIn().then((stays) => {
        if (!stays && this.#viewers.has(viewer)) this.#end(viewer)
      })
  }

  close(): void {
    for (const viewer of this.#viewers.keys()) this.#end(viewer)
  }

  #end(viewer: EventStream): void {
    this.#remove(viewer)
    viewer.end()
  }

  #remove(viewer: EventStream): void {
    this.#viewers.delete(viewer)
    if (this.#viewers.size > 0) return
    this.#stopTimer?.()
    this.#stopTimer = this.#latest = this.#round = undefined
  }

  async #tick(): Promise<void> {
    this.endLoggedOut()
    if (this.#round) this.#send(this.#round)
    if (this.#viewers.size === 0) return
    const nodes = this.#parts.nodes()
    const round: Round = (this.#round = new Map(nodes.map((node) => [node, undefined])))
    await Promise.all(nodes.filter((node) => !this.#asked.has(node)).map((node) => this.#ask(node, round)))
    if (this.#round === round) this.#send(round)
  }

  async #ask(node: string, round: Round): Promise<void> {
    this.#asked.add(node)
    round.set(node, await this.#parts.sampleOf(node).catch(() => undefined))
    this.#asked.delete(node)
  }

  #send(round: Round): void {
    this.#round = undefined
    const at = timeText(this.#parts.clock.wall())
    const nodes = [...round].flatMap(([node, sample]) => (sample ? [withMessagesOut(node, sample, round)] : []))
    const unreachable = [...round.keys()].filter((node) => round.get(node) === undefined)
    const text = (this.#latest = JSON.stringify({ at, nodes, ...(unreachable.length > 0 && { unreachable }) }))
    for (const viewer of this.#viewers.keys()) viewer.send(text)
  }
}

/** The messages of a link are counted by the node that receives them. */
function withMessagesOut(node: string, sample: LiveSample, round: Round): LiveNode {
  const links = sample.links.map((link) => {
    const reverse = round.get(link.node)?.links.find((other) => other.node === node)
    return { ...link, messagesOut: reverse?.messagesIn ?? 0 }
  })
  return { node, ...sample, links }
}
