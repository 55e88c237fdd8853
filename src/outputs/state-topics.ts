import type { Broker } from '../broker/broker.ts'
import { Message } from '../base/message/message.ts'
import { MqttError } from '../base/message/reason.ts'
import { noOrigin } from '../base/message/origin.ts'
import type { LoadedOutput } from './definition.ts'
import type { OutputState, OutputStates } from './states.ts'

/** In the `OutputState` of a bridge: the local topics at which it may have retained the state of its connection. */
const stateTopicsKey = 'state-topics'

/** Call it before a bridge retains its state at a topic. */
export function recordStateTopic(state: OutputState, topic: string): void {
  const topics = state.get<string[]>(stateTopicsKey) ?? []
  if (!topics.includes(topic)) state.set(stateTopicsKey, [...topics, topic])
}

/**
 * Deletes the retained state that a bridge has left, after its removal or a change of the topic. Each node does that for a removed one,
 * because topics below `$SYS` are not copied.
 */
export class StateTopics {
  readonly #broker: Broker
  readonly #states: OutputStates
  /** The outputs that may have `stateTopicsKey`. */
  readonly #names: Set<string>
  #configured: ReadonlyMap<string, LoadedOutput> = new Map()
  #used = new Set<string | undefined>()

  constructor(broker: Broker, states: OutputStates) {
    this.#broker = broker
    this.#states = states
    this.#names = new Set(states.names())
  }

  configure(outputs: readonly LoadedOutput[]): void {
    this.#configured = new Map(outputs.map((output) => [output.name, output]))
    this.#used = new Set(outputs.map(({ bridge }) => bridge?.localStateTopic))
    for (const { name, kind } of outputs) if (kind === 'bridge') this.#names.add(name)
  }

  /** An output has just started here. A crash may have left a `1`, which a blocked or paused bridge would never replace. */
  reset(name: string): void {
    const own = this.#configured.get(name)?.bridge?.localStateTopic
    for (const topic of this.#states.get<string[]>(name, stateTopicsKey) ?? [])
      if (this.#stateAt(topic) === '1' && (topic === own || !this.#used.has(topic))) this.#publish(name, topic, '0')
  }

  /** @param running the outputs that run on this node */
  tick(running: ReadonlyMap<string, { readonly state: OutputState }>): void {
    const { outputNodes } = this.#broker.destinations
    for (const name of this.#names) {
      const topics = this.#states.get<string[]>(name, stateTopicsKey) ?? []
      const { kind, bridge } = this.#configured.get(name) ?? {}
      const state = running.get(name)?.state
      if (outputNodes.nodesOf(name).length === 0) {
        if (!topics.every((topic) => this.#delete(name, topic))) continue
        this.#states.forgetKey(name, stateTopicsKey)
        this.#names.delete(name)
      }
      // A blocked bridge has no settings, and its `0` is true.
      else if (state !== undefined && (kind !== 'bridge' || bridge !== undefined)) {
        const left = topics.filter((topic) => topic === bridge?.localStateTopic || !this.#delete(name, topic))
        if (left.length < topics.length) state.set(stateTopicsKey, left.length > 0 ? left : undefined)
      }
    }
  }

  /** False: a recipient is full, so the deletion must be tried again. */
  #delete(name: string, topic: string): boolean {
    return this.#used.has(topic) || !/^[01]$/.test(this.#stateAt(topic)) || this.#publish(name, topic, '')
  }

  #stateAt(topic: string): string {
    return Buffer.from(this.#broker.parts.retained.get(topic)?.payload() ?? []).toString()
  }

  #publish(name: string, topic: string, state: '' | '0'): boolean {
    const { parts, publishing } = this.#broker
    const message = new Message(parts.topics.named(topic), 1, true, Buffer.from(state))
    // The buffer of the bridge must not get it as an unsent message.
    message.origin = { ...noOrigin, output: name }
    return !(publishing.submit('bridge', message) instanceof MqttError)
  }
}
