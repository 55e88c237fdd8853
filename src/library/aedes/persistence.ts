import type { Clock } from '../../base/host.ts'
import { TopicTable } from '../../base/message/topic.ts'
import { readable } from '../../base/platform/files/readable.ts'
import type { DiskStore } from '../../store/disk-store.ts'
import type { Recovered } from '../../store/port.ts'
import { DurabilityPromises, NotOpenError } from './durability.ts'
import { AedesState } from './state.ts'
import type { AedesPacket, AedesPubrel } from './packet.ts'
import type { AedesSubscription } from './subscriptions.ts'

/** The fields of an Aedes client that are used here. */
export interface AedesClient {
  readonly id: string
}

/** The fields of an Aedes broker that are used here. */
export interface AedesBroker {
  readonly id: string
}

/** An open store and its content. */
export interface OpenedStore {
  readonly clock: Pick<Clock, 'every'>
  readonly store: DiskStore
  readonly recovered: Recovered
  /** Releases the data directory after the store is closed. */
  readonly close: () => Promise<void>
}

interface OpenState extends Omit<OpenedStore, 'recovered'> {
  readonly state: AedesState
  readonly durable: DurabilityPromises
}

type ReadableStream = ReturnType<typeof readable>

const tickMs = 10
/** The store is closed after this many ticks without a call. */
const idleTicks = 5
/** It is closed after this many ticks in any case. */
const maxTicks = 500

/**
 * A persistence for Aedes 1 with the interface of `aedes-persistence` 11. Promises of changes resolve when the change
 * survives a power failure. They reject with a DiskFullError while the disk is full, and with a NotOpenError when the
 * disk has failed or the persistence is not open. For callbacks, wrap it in the CallBackPersistence of that package.
 */
export class AedesPersistence {
  readonly #open: (topics: TopicTable) => Promise<OpenedStore>
  #broker: AedesBroker | undefined = undefined
  #opened: OpenState | undefined = undefined
  #isSetUp = false
  #isDestroyed = false
  #calls = 0

  constructor(open: (topics: TopicTable) => Promise<OpenedStore>) {
    this.#open = open
  }

  get broker(): AedesBroker | undefined {
    return this.#broker
  }

  /** Opens the store. Aedes calls this. @throws errors of opening the store */
  async setup(broker: AedesBroker): Promise<void> {
    if (this.#isSetUp) throw new NotOpenError('a persistence instance can be set up only once')
    this.#isSetUp = true
    this.#broker = broker
    const topics = new TopicTable()
    const { recovered, ...opened } = await this.#open(topics)
    const durable = new DurabilityPromises(opened.store)
    this.#opened = { ...opened, durable, state: new AedesState(opened.store, recovered, topics) }
  }

  /**
   * Writes everything to disk and closes the store. Aedes does not call this: call it when the broker is closed.
   * Packets that Aedes is still handling then are accepted.
   */
  async destroy(): Promise<void> {
    if (this.#isDestroyed) throw new NotOpenError('destroyed twice')
    this.#isDestroyed = true
    const opened = this.#opened
    if (opened === undefined) return
    await this.#whenIdle(opened)
    this.#opened = undefined
    try {
      await opened.store.close().finally(() => opened.close())
    } finally {
      opened.durable.end(new NotOpenError('the persistence has been destroyed'))
    }
  }

  async storeRetained(packet: AedesPacket): Promise<void> {
    const { state, durable } = this.#stateWithSpace()
    await durable.until(state.retain(packet))
  }

  createRetainedStream(pattern: string): ReadableStream {
    return this.createRetainedStreamCombi([pattern])
  }

  createRetainedStreamCombi(patterns: readonly string[]): ReadableStream {
    return readable(this.#openState.state.retainedBy(patterns))
  }

  async addSubscriptions(client: AedesClient, subscriptions: readonly AedesSubscription[]): Promise<void> {
    const { state, durable } = this.#stateWithSpace()
    await durable.until(state.subscriptions.add(client.id, subscriptions))
  }

  async removeSubscriptions(client: AedesClient, topics: readonly string[]): Promise<void> {
    const { state, durable } = this.#openState
    await durable.until(state.subscriptions.remove(client.id, topics))
  }

  subscriptionsByClient(client: AedesClient): Promise<AedesSubscription[]> {
    return this.#read((state) => state.subscriptions.ofClient(client.id))
  }

  subscriptionsByTopic(topic: string): Promise<(AedesSubscription & { readonly clientId: string })[]> {
    return this.#read((state) => state.subscriptions.matching(topic))
  }

  async cleanSubscriptions(client: AedesClient): Promise<void> {
    const { state, durable } = this.#openState
    await durable.until(state.subscriptions.clean(client.id))
  }

  countOffline(): Promise<{ subsCount: number; clientsCount: number }> {
    return this.#read((state) => state.subscriptions.count())
  }

  /** Ids of the clients that have subscribed to exactly this filter. */
  getClientList(topic: string): ReadableStream {
    return readable(this.#openState.state.subscriptions.clientsOf(topic))
  }

  outgoingEnqueue(subscription: { readonly clientId: string }, packet: AedesPacket): Promise<void> {
    return this.outgoingEnqueueCombi([subscription], packet)
  }

  /** A client gets one copy, by however many of its subscriptions. */
  async outgoingEnqueueCombi(
    subscriptions: readonly { readonly clientId: string }[],
    packet: AedesPacket,
  ): Promise<void> {
    if (subscriptions.length === 0) return
    const { state, durable } = this.#stateWithSpace()
    await durable.until(state.outgoing.enqueue(new Set(subscriptions.map(({ clientId }) => clientId)), packet))
  }

  async outgoingUpdate(client: AedesClient, packet: AedesPacket | AedesPubrel): Promise<void> {
    const { state, durable } = this.#openState
    await durable.until(await state.outgoing.update(client.id, packet))
  }

  /** Does not wait for the disk: after a power cut the client may get the packet again, as QoS 1 and PUBREL allow. */
  async outgoingClearMessageId(
    client: AedesClient,
    packet: AedesPacket | AedesPubrel,
  ): Promise<AedesPacket | AedesPubrel | undefined> {
    return this.#openState.state.outgoing.clear(client.id, packet)
  }

  outgoingStream(client: AedesClient): ReadableStream {
    return readable(this.#openState.state.outgoing.packets(client.id))
  }

  async incomingStorePacket(client: AedesClient, packet: AedesPacket): Promise<void> {
    const { state, durable } = this.#stateWithSpace()
    await durable.until(state.incoming.store(client.id, packet))
  }

  /** @throws NoSuchPacketError */
  async incomingGetPacket(client: AedesClient, { messageId }: Pick<AedesPacket, 'messageId'>): Promise<AedesPacket> {
    const { state, durable } = this.#openState
    // The caller sends PUBREC or PUBCOMP, so the packet or its removal must be durable.
    await durable.until(state.incoming.lsnOf(client.id, messageId))
    return state.incoming.get(client.id, messageId)
  }

  /** @throws NoSuchPacketError */
  async incomingDelPacket(client: AedesClient, { messageId }: Pick<AedesPacket, 'messageId'>): Promise<void> {
    const { state, durable } = this.#openState
    try {
      state.incoming.release(client.id, messageId)
    } finally {
      // Aedes also answers a repeated PUBREL, whose packet is gone, with PUBCOMP.
      await durable.until(state.incoming.lsnOf(client.id, messageId))
    }
  }

  async cleanIncoming(client: AedesClient): Promise<void> {
    const { state, durable } = this.#openState
    await durable.until(state.incoming.clean(client.id))
  }

  /** Adds the ids of the broker and the client to the packet, as Aedes expects. */
  async putWill(client: AedesClient, packet: AedesPacket): Promise<void> {
    const { state, durable } = this.#stateWithSpace()
    Object.assign(packet, { brokerId: this.#broker!.id, clientId: client.id })
    await durable.until(state.putWill(client.id, packet))
  }

  getWill(client: AedesClient): Promise<AedesPacket | undefined> {
    return this.#read((state) => state.will(client.id))
  }

  async delWill(client: AedesClient): Promise<AedesPacket | undefined> {
    const { state, durable } = this.#openState
    const will = state.will(client.id)
    await durable.until(state.deleteWill(client.id))
    return will
  }

  /** The wills of all brokers that are not in `brokers`. */
  streamWill(brokers: { readonly [id: string]: unknown } = {}): ReadableStream {
    return readable(this.#openState.state.willsExcept(brokers))
  }

  /** Rejects if the persistence is not open. */
  #read<T>(read: (state: AedesState) => T): Promise<T> {
    return new Promise((resolve) => resolve(read(this.#openState.state)))
  }

  /**
   * Waits until Aedes makes no more calls. Its `close` does not wait for packets that it is handling, and an error for
   * one of them would end the process.
   */
  #whenIdle({ clock, durable }: OpenState): Promise<void> {
    return new Promise((resolve) => {
      let calls = this.#calls
      let idle = 0
      let ticks = 0
      const stop = clock.every(tickMs, () => {
        idle = this.#calls === calls && durable.isSettled ? idle + 1 : 0
        calls = this.#calls
        if (idle < idleTicks && ++ticks < maxTicks) return
        stop()
        resolve()
      })
    })
  }

  get #openState(): OpenState {
    this.#calls++
    if (this.#opened === undefined) throw new NotOpenError('the persistence is not open')
    return this.#opened
  }

  /** For calls that store something new. @throws DiskFullError, NotOpenError */
  #stateWithSpace(): OpenState {
    const opened = this.#openState
    opened.durable.assertSpace()
    return opened
  }
}
