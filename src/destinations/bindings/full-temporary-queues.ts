import { setNested } from '../../base/util/nested-map.ts'
import { object, string } from '../../coordination/port/wire/shapes.ts'
import { Fullness, type FullQueues } from '../full-queues.ts'
import { announcedJson } from '../shapes.ts'

const announcement = object<{ readonly fullTopic: string }>({ fullTopic: string })

export function keyOfFullQueue(topic: string): string {
  return JSON.stringify({ fullTopic: topic })
}

/** The full temporary queues of all nodes. A queue ends with its node, so its announcement counts only while there is a link. */
export class FullTemporaryQueues {
  readonly #full: FullQueues
  readonly #isLinked: (node: string) => boolean
  /** By node and topic. */
  readonly #announced = new Map<string, Map<string, number>>()

  constructor(full: FullQueues, isLinked: (node: string) => boolean) {
    this.#full = full
    this.#isLinked = isLinked
  }

  announced(node: string, key: string, fullness: number): void {
    const topic = announcedJson(announcement, key)?.fullTopic
    if (topic === undefined) return
    setNested(this.#announced, node, topic, fullness === Fullness.none ? undefined : fullness)
    this.#set(node, topic, fullness !== Fullness.none && this.#isLinked(node) ? fullness : Fullness.none)
  }

  linkChanged(node: string, isLinked: boolean): void {
    for (const [topic, fullness] of this.#announced.get(node) ?? [])
      this.#set(node, topic, isLinked ? fullness : Fullness.none)
  }

  /** The node can announce an earlier or later queue with this name on another channel. */
  #set(node: string, topic: string, fullness: number): void {
    this.#full.setFull(`${node} temporary`, topic, topic, fullness)
  }
}
