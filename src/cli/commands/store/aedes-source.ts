import { existsSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import type { AedesSource, SourcePacket, SourceSubscription } from '../../../node/aedes-import/transfer.ts'
import { ImportRefusal } from '../../../node/mosquitto-db/import.ts'
import { plural } from '../../support/text.ts'
import { FirstReads, sourceChanged } from './aedes-changes.ts'
import { AedesDrivers } from './aedes-drivers.ts'

/** The part of aedes-persistence 10 and 11 that an import calls. */
interface Persistence {
  setup(broker: object): Promise<void>
  countOffline(): Promise<{ clientsCount: number }>
  subscriptionsByClient(client: { id: string }): Promise<SourceSubscription[] | null>
  outgoingStream(client: { id: string }): AsyncIterable<SourcePacket>
  createRetainedStream(filter: string): AsyncIterable<SourcePacket>
  streamWill(brokers: object): AsyncIterable<unknown>
  destroy(): Promise<void>
}

interface SourceModule {
  readonly default?: Partial<Persistence> | Promise<Partial<Persistence>>
  readonly clientIds?: Iterable<unknown> | AsyncIterable<unknown>
}

const completes = (_topic: string, _listener: unknown, done?: () => void): void => done?.()
/** What `setup` uses of a broker. It emits no events, so the persistence has nothing to store. */
const idleBroker = { id: 'godwit-import', subscribe: completes, unsubscribe: completes, on(): void {} }

/** Reads the persistence that a module exports, without changing its data. Its methods throw ImportRefusal. */
export class AedesModule implements AedesSource {
  readonly #drivers = new AedesDrivers()
  readonly #persistence: Persistence
  readonly #namedIds: SourceModule['clientIds']
  readonly #clientIds = new Set<string>()
  readonly #reads = { subscriptions: new FirstReads(), queues: new FirstReads(), retained: new FirstReads() }
  #counted = 0

  private constructor(persistence: Persistence, namedIds: SourceModule['clientIds']) {
    this.#persistence = persistence
    this.#namedIds = namedIds
  }

  static async load(file: string): Promise<AedesModule> {
    if (!existsSync(file)) throw new ImportRefusal('the file does not exist')
    const module = await reading(() => import(pathToFileURL(file).href) as Promise<SourceModule>)
    const persistence = await reading(async () => module.default)
    if (typeof persistence?.setup !== 'function' || typeof persistence.outgoingStream !== 'function')
      throw new ImportRefusal('its default export must be a persistence for Aedes 1, as given to Aedes.createBroker')
    if (typeof module.clientIds === 'string') throw new ImportRefusal('its export clientIds must be a list')
    return new AedesModule(persistence as Persistence, module.clientIds)
  }

  /** The number of client IDs that are known so far. */
  get size(): number {
    return Math.max(this.#clientIds.size, this.#drivers.subscribers.size)
  }

  async open(): Promise<void> {
    await reading(async () => {
      await this.#persistence.setup(idleBroker)
      for (const clientId of this.#drivers.subscribers) this.#clientIds.add(clientId)
      for await (const clientId of this.#drivers.queueOwners()) this.#clientIds.add(clientId)
      for await (const clientId of this.#namedIds ?? []) {
        if (typeof clientId !== 'string') throw new ImportRefusal('its export clientIds must contain only strings')
        this.#clientIds.add(clientId)
      }
    })
    this.#counted = await this.#count()
  }

  async *sessions(): AsyncGenerator<{ clientId: string; subscriptions: SourceSubscription[] }> {
    let found = 0
    for (const id of this.#clientIds) {
      const stored = (await reading(() => this.#persistence.subscriptionsByClient({ id }))) ?? []
      const subscriptions = await Array.fromAsync(this.#reads.subscriptions.compare(id, stored))
      if (subscriptions.length > 0 || this.#drivers.subscribers.has(id)) found++
      if (subscriptions.length > 0 || (await this.#hasQueue(id))) yield { clientId: id, subscriptions }
    }
    if ((await this.#count()) !== this.#counted) throw sourceChanged()
    if (found < this.#counted)
      throw new ImportRefusal(
        `the source counts ${plural(this.#counted, 'session')}, but lists only ${found}. ` +
          'Export all client IDs from the module as clientIds',
      )
  }

  queue(id: string): AsyncIterable<SourcePacket> {
    return streaming(() => this.#reads.queues.compare(id, this.#persistence.outgoingStream({ id })))
  }

  retained(): AsyncIterable<SourcePacket> {
    return this.#reads.retained.compare('#', this.#allRetained())
  }

  /** Call it after the import. It reads the source again, and throws if the import has missed something. */
  async verify(): Promise<void> {
    for await (const { clientId } of this.sessions()) for await (const _ of this.queue(clientId));
    for await (const _ of this.retained());
  }

  wills(): AsyncIterable<unknown> {
    return streaming(() => this.#persistence.streamWill({}))
  }

  async close(): Promise<void> {
    // Nothing was written, so an error has no consequences.
    await reading(() => this.#persistence.destroy()).catch(() => {})
  }

  async #count(): Promise<number> {
    return (await reading(() => this.#persistence.countOffline())).clientsCount
  }

  async *#allRetained(): AsyncGenerator<SourcePacket> {
    // A scan of Redis can return a key twice.
    const seen = new Set<unknown>()
    // In Aedes, `#` also matches topics that begin with `$`.
    yield* this.#retainedExcept('#', seen)
    for await (const topic of streaming(() => this.#drivers.clusterTopics())) yield* this.#retainedExcept(topic, seen)
  }

  async *#retainedExcept(filter: string, seen: Set<unknown>): AsyncGenerator<SourcePacket> {
    for await (const packet of streaming(() => this.#persistence.createRetainedStream(filter))) {
      if (!seen.has(packet.topic)) yield packet
      seen.add(packet.topic)
    }
  }

  async #hasQueue(id: string): Promise<boolean> {
    for await (const _ of this.queue(id)) return true
    return false
  }
}

function reading<T>(read: () => Promise<T>): Promise<T> {
  return Promise.try(read).catch((error: unknown) => Promise.reject(refusalOf(error)))
}

async function* streaming<T>(open: () => AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* open()
  } catch (error) {
    throw refusalOf(error)
  }
}

function refusalOf(error: unknown): ImportRefusal {
  if (error instanceof ImportRefusal) return error
  const { message = String(error), cause, code } = Object(error) as Partial<NodeJS.ErrnoException>
  // Level opens its database in the background, and does not pass on why that has failed.
  if (code === 'LEVEL_ITERATOR_NOT_OPEN')
    return new ImportRefusal('LevelDB cannot be opened. Stop Aedes, which locks it, and check the file permissions')
  return new ImportRefusal(`the source failed: ${message}${cause instanceof Error ? ` (${cause.message})` : ''}`)
}
