import { Message } from '../../base/message/message.ts'
import { originAbout } from '../../base/message/origin.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { RemoteAckCounter } from '../../coordination/port/cluster-port.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Lsn } from '../../store/port.ts'
import { jsonCodec, numberCodec } from '../../store/tables/codecs.ts'
import type { Table } from '../../store/tables/table.ts'
import { type Ending, endingOf, eventTopic, type Visit } from './event.ts'
import { EventSequence } from './event-sequence.ts'
import { PresencePeers } from './presence-peers.ts'
import type { PublishPort } from '../publish/publish-port.ts'

type PresenceParts = Pick<BrokerServices, 'clock' | 'wheel' | 'store' | 'cluster' | 'topics' | 'sessions'>

const eventsPerTick = 2000
/** After a partition, the links to the other nodes come back one by one. */
const repeatAfterMs = 1000

/**
 * Publishes an event when a client connects or disconnects.
 *
 *   session opened ─▶ row durable, earlier events of all nodes delivered ─▶ CONNACK, `connected` ─▶ … ─▶ `disconnected`, row deleted
 *
 * CONNACK waits instead of the event, so no node has events that it has not published yet. Rows that are left at a start belong to
 * connections that ended with a crash.
 */
export class Presence {
  readonly #parts: PresenceParts
  readonly #publishing: PublishPort
  readonly #rows: Table<Visit>
  readonly #sequence: EventSequence
  readonly #peers: PresencePeers
  /** By session key: the clients whose `connected` is published. */
  readonly #online = new Map<string, Visit>()
  /** The rows of the last run whose `disconnected` is not published yet. */
  readonly #crashed: Map<string, Visit>
  #start: 'waiting' | 'settling' | 'settled' = 'waiting'
  /** Clients whose `connected` must be published again. */
  #outdated = new Set<string>()
  #repeatAtMs = 0
  /** Those for which that is due. */
  readonly #repeats = new Set<string>()
  #isOn = false

  constructor(parts: PresenceParts, publishing: PublishPort) {
    const { store, clock } = parts
    this.#parts = parts
    this.#publishing = publishing
    this.#rows = store.table('presence', jsonCodec<Visit>())
    this.#crashed = new Map(this.#rows)
    const state = store.table('presence-state', numberCodec)
    this.#sequence = new EventSequence(state, clock.wall())
    this.#peers = new PresencePeers({
      ...parts,
      state,
      sequence: this.#sequence,
      online: () => this.#online,
      outdated: (keys) => this.#repeatLater(keys),
    })
  }

  get isOn(): boolean {
    return this.#isOn
  }

  /** Clients that are connected already get an event too. */
  configure({ presence: isOn = false }: { readonly presence?: boolean | undefined }): void {
    if (isOn === this.#isOn) return
    this.#isOn = isOn
    if (isOn) {
      for (const { clientId: key, connection } of this.#parts.sessions.values())
        if (connection?.state === 'connected' && this.#reports(connection))
          this.#online.set(key, this.#record(key, connection))
      return this.#repeatLater(this.#online.keys())
    }
    for (const key of [...this.#rows.keys()]) this.#rows.delete(key)
    this.#online.clear()
    this.#peers.tell(['reset'])
  }

  /** A client has got its session. @returns the record that CONNACK must wait for */
  opened(client: MqttClient): Lsn {
    return this.#reports(client) ? this.#rows.set(client.session!.clientId, visitOf(client)) : 0
  }

  /** What CONNACK waits for in a cluster. @param other what it waits for besides */
  barrier(other: RemoteAckCounter | undefined): RemoteAckCounter | undefined {
    if (!this.#isOn || this.#parts.cluster.alone) return other
    const wait = other ?? new RemoteAckCounter()
    wait.hold()
    this.#peers.settle(() => wait.release())
    return wait
  }

  /** A client has got CONNACK. */
  connected(client: MqttClient): void {
    if (!this.#reports(client)) return
    const key = client.session!.clientId
    const crashed = this.#crashed.get(key)
    this.#crashed.delete(key)
    if (crashed && !this.#peers.isOnline(key)) this.#publish(key, crashed, { reason: 'broker-crashed' })
    const visit = this.#rows.get(key) ?? this.#record(key, client)
    this.#online.set(key, visit)
    this.#publish(key, visit, {})
  }

  /** The connection of a session is closed, perhaps before CONNACK. */
  closed(key: string, error: Error | undefined): void {
    if (!this.#isOn) return
    const visit = this.#online.get(key)
    this.#online.delete(key)
    this.#outdated.delete(key)
    this.#repeats.delete(key)
    this.#parts.store.atomically(() => {
      if (visit) this.#publish(key, visit, endingOf(error))
      if (!this.#crashed.has(key)) this.#rows.delete(key)
    })
  }

  tick(nowMs: number): void {
    let left = eventsPerTick
    if (this.#crashed.size > 0) this.#reportCrashed()
    if (!this.#isOn) return
    for (const [key, visit, node] of this.#peers.lostClients()) {
      if (!this.#online.has(key) && !this.#peers.isOnline(key)) this.#publish(key, visit, { reason: 'node-lost' }, node)
      if (--left === 0) return
    }
    if (this.#outdated.size > 0 && nowMs >= this.#repeatAtMs) {
      const keys = this.#outdated
      this.#outdated = new Set()
      this.#peers.settle(() => keys.forEach((key) => this.#repeats.add(key)))
    }
    for (const key of this.#repeats) {
      this.#repeats.delete(key)
      const visit = this.#online.get(key)
      if (visit) this.#publish(key, visit, { repeated: true })
      if (--left === 0) return
    }
  }

  #reports({ listener }: MqttClient): boolean {
    return this.#isOn && !listener.isProgram
  }

  #reportCrashed(): void {
    const { cluster, store, sessions } = this.#parts
    if (this.#start === 'waiting' && cluster.ready) {
      this.#start = 'settling'
      this.#peers.settle(() => (this.#start = 'settled'))
    }
    if (this.#start !== 'settled') return
    let left = eventsPerTick
    for (const [key, visit] of this.#crashed) {
      if (left-- === 0) return
      this.#crashed.delete(key)
      store.atomically(() => {
        if (this.#isOn && !this.#online.has(key) && !this.#peers.isOnline(key))
          this.#publish(key, visit, { reason: 'broker-crashed' })
        // A client that waits for CONNACK has replaced the row.
        if (!this.#isOn || sessions.get(key)?.connection === undefined) this.#rows.delete(key)
      })
    }
  }

  #repeatLater(keys: Iterable<string>): void {
    if (this.#outdated.size === 0) this.#repeatAtMs = this.#parts.clock.now() + repeatAfterMs
    for (const key of keys) if (this.#online.has(key)) this.#outdated.add(key)
  }

  #record(key: string, client: MqttClient): Visit {
    const visit = visitOf(client)
    this.#rows.set(key, visit)
    return visit
  }

  #publish(key: string, visit: Visit, more: Ending | { repeated?: true }, node = this.#peers.self): void {
    const { clock, topics } = this.#parts
    const event = 'reason' in more ? 'disconnected' : 'connected'
    const text = JSON.stringify({
      event,
      client: clientIdOf(key),
      ...visit,
      ...more,
      node: node || undefined,
      time: new Date(clock.wall()).toISOString(),
      sequence: this.#sequence.next(),
    })
    const message = new Message(topics.named(eventTopic(event, key)), 1, false, Buffer.from(text))
    message.origin = originAbout(visit.user ?? '')
    this.#publishing.submit('presence', message)
    this.#peers.tell(event === 'connected' ? ['online', key, visit] : ['offline', key, node])
  }
}

function visitOf({ username, remote }: MqttClient): Visit {
  return { user: username ?? null, address: remote }
}
