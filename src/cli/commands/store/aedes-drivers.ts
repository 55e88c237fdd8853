import { createRequire } from 'node:module'

// The interface of a persistence cannot list all that it serves, and keeps its connection in a private field. So the import replaces
// methods of the packages that the module has loaded, for the rest of this process.

type Class = { readonly prototype: Record<string, (...values: unknown[]) => unknown> }

/** The part of ioredis that lists keys. Only a cluster has `nodes`. */
interface Redis {
  readonly options: { readonly keyPrefix?: string }
  nodes?(role: 'master'): Redis[]
  scanStream(options: { match: string; count: number }): AsyncIterable<string[]>
}

interface Level {
  keys(options: { gte: string; lt: string; keyEncoding: 'utf8' }): AsyncIterable<string>
}

/** What the database below a persistence shows. Create it before `setup`, and read it afterwards. */
export class AedesDrivers {
  /** The clients with subscriptions, as the persistence counts them. */
  readonly subscribers = new Set<string>()
  #redis: Redis | undefined = undefined
  #level: Level | undefined = undefined

  constructor() {
    for (const [file, loaded] of Object.entries(createRequire(import.meta.url).cache)) {
      const is = (name: string): boolean => file.replaceAll('\\', '/').endsWith(name)
      const exported = loaded?.exports as Class & Record<'Cluster' | 'Collection' | 'AbstractLevel', Class>
      if (is('/qlobber/aedes/qlobber-sub.js')) this.#adaptTree(exported)
      if (is('/ioredis/built/index.js')) for (const one of [exported, exported.Cluster]) this.#adaptRedis(one)
      if (is('/abstract-level/abstract-level.js')) this.#adaptLevel(exported.AbstractLevel)
      // `setup` creates and drops indexes, and marks subscriptions for expiry.
      if (is('/mongodb/lib/index.js'))
        for (const name of ['createIndex', 'dropIndex', 'updateMany']) exported.Collection.prototype[name] = skip
    }
  }

  /** The clients that have a queue in Redis or LevelDB, also without subscriptions. They may be repeated. */
  async *queueOwners(): AsyncGenerator<string> {
    const prefix = 'outgoing:'
    const owner = (rest: string): string => decodeURIComponent(rest.split(':', 1)[0]!)
    if (this.#redis) for await (const rest of keysAfter(this.#redis, prefix)) yield owner(rest)
    for await (const key of this.#level?.keys({ gte: prefix, lt: 'outgoing;', keyEncoding: 'utf8' }) ?? [])
      yield owner(key.slice(prefix.length))
  }

  /** On Redis Cluster, the package finds a retained message by its topic, but misses most of them for a filter. */
  async *clusterTopics(): AsyncGenerator<string> {
    if (this.#redis?.nodes) for await (const rest of keysAfter(this.#redis, 'retained:')) yield decodeURIComponent(rest)
  }

  /** `setup` adds each subscription to this tree. The import needs no tree, so it stays empty. */
  #adaptTree({ prototype }: Class): void {
    const { subscribers } = this
    prototype['add'] = function (this: unknown, _filter, subscription) {
      subscribers.add((subscription as { clientId: string }).clientId)
      return this
    }
  }

  #adaptRedis({ prototype }: Class): void {
    // Reading a queue or the wills removes the entries whose packets are gone.
    prototype['lrem'] = skip
    // `outgoingStream` ends silently after `maxSessionDelivery` messages.
    const range = prototype['lrange']!
    prototype['lrange'] = function (this: unknown, key, start) {
      return range.call(this, key, start, -1)
    }
    // After a crash, the set that the package counts can have a client without subscriptions.
    observe(prototype, 'smembers', async (redis, [key], members) => {
      if (key !== 'clients') return members
      this.#redis ??= redis as Redis
      for (const clientId of await (members as Promise<string[]>)) this.subscribers.add(clientId)
      return members
    })
  }

  #adaptLevel({ prototype }: Class): void {
    observe(prototype, 'values', (level, [options], values) => {
      // A sublevel calls the same method of its parent, and returns last.
      if ((options as { gte?: unknown } | undefined)?.gte === 'subscriptions:') this.#level = level as Level
      return values
    })
  }
}

function skip(): Promise<number> {
  return Promise.resolve(0)
}

/** @param after gets the result of each call, and returns the one for the caller */
function observe(
  prototype: Class['prototype'],
  name: string,
  after: (target: unknown, values: unknown[], result: unknown) => unknown,
): void {
  const original = prototype[name]!
  prototype[name] = function (this: unknown, ...values) {
    return after(this, values, original.apply(this, values))
  }
}

/** The rest of each key that begins with `start`. */
async function* keysAfter(redis: Redis, start: string): AsyncGenerator<string> {
  const prefix = (redis.options.keyPrefix ?? '') + start
  const match = `${prefix.replace(/[\\*?[\]]/g, '\\$&')}*`
  for (const node of redis.nodes?.('master') ?? [redis])
    for await (const keys of node.scanStream({ match, count: 1000 })) yield* keys.map((key) => key.slice(prefix.length))
}
