import type { ByteStream, StreamEvents } from '../../base/host.ts'
import type { ListenerRules } from '../../mqtt/listener-rules.ts'
import type { Durability } from '../../store/port.ts'
import type { Client } from './client.ts'

/** What a protocol knows about the listener that has accepted a stream. */
export interface ProtocolListener {
  /** The scheme of the listener, and its number among those with that scheme. Listeners with one name on several nodes belong together. */
  readonly name: string
  readonly scheme: string
  readonly rules: ListenerRules
  /** Undefined: the durability of the broker. */
  readonly durability?: Durability | undefined
}

/** Serves the clients of one protocol. A broker has one server for all listeners of that protocol. */
export interface ProtocolServer {
  accept(stream: ByteStream, listener: ProtocolListener): Client & StreamEvents
  /** Called with each tick of the broker. */
  tick?(nowMs: number): void
  /** The broker serves no more requests. May be called more than once. */
  stop?(): void
  /** Only for a protocol that tells its clients the addresses of the nodes. */
  readonly brokers?: AdvertisedNodes
}

/** The addresses at which the clients of a protocol reach the nodes. */
interface AdvertisedNodes {
  /** The name of this node. */
  readonly self: string
  advertise(listenerName: string, host: string, port: number): void
  /** The other nodes that announce an address of this node. */
  sharedEndpoints(): Iterable<{ readonly node: string; readonly host: string; readonly port: number }>
}
