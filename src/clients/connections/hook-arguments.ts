import type { ClientInfo, HookName, PublishRequest, SubscribeRequest } from './hooks.ts'

// The objects that hooks get. A hook that was written for Aedes reads other fields, and changes its arguments. If that had no effect,
// the hook could allow more than its author intended, so it is an error.

/** A hook has used a feature of Aedes that does not exist here. */
export class UnsupportedHookUse extends Error {}

const clientFields = ['id', 'username', 'tenant', 'remote', 'version', 'certificate', 'headers'] as const

/** The `client` of all hooks of one connection. A hook may add fields. It does not refer to the connection, which it may outlive. */
export class HookClient implements ClientInfo {
  declare readonly id: string
  declare readonly username: string | undefined
  declare readonly tenant: string | undefined
  declare readonly remote: string
  declare readonly version: ClientInfo['version']
  declare readonly certificate?: ClientInfo['certificate']
  declare readonly headers?: ClientInfo['headers']
  #facts: ClientInfo

  constructor(facts: ClientInfo) {
    this.#facts = facts
    Object.assign(this, facts)
  }

  /** The fields that the broker has set. This is not a method, because hooks own all other names. */
  static factsOf(client: HookClient): ClientInfo {
    return client.#facts
  }

  /** Authentication changes the user, the tenant and the client ID. */
  static update(client: HookClient, facts: ClientInfo): void {
    // The other fields stay as they are, so that a change by a pending hook is still noticed.
    for (const name of clientFields) if (facts[name] !== client.#facts[name]) Reflect.set(client, name, facts[name])
    client.#facts = facts
  }
}

class HookRequest {}

class HookSubscription {
  /** The name of `filter` in Aedes. */
  get topic(): string {
    return (this as unknown as SubscribeRequest).filter
  }

  set topic(topic: string) {
    if (topic !== this.topic) throw new UnsupportedHookUse('request.topic cannot be changed')
  }
}

const events = 'use the events of the broker'
refuseReading(HookClient.prototype, 'client', {
  req: 'use client.headers',
  conn: 'use client.remote and client.certificate',
  connDetails: 'use client.remote and client.certificate',
  broker: 'use the result of createBroker',
  close: 'deny the request, or use broker.kick',
  disconnect: 'deny the request, or use broker.kick',
  publish: 'use broker.publish',
  subscribe: 'clients choose their own subscriptions',
  unsubscribe: 'clients choose their own subscriptions',
  subscriptions: 'use broker.sessions',
  will: 'authorizePublish is called for it, with request.will',
  clean: '',
  sessionExpiryInterval: '',
  maximumPacketSize: '',
  receiveMaximum: '',
  connecting: events,
  connected: events,
  closed: events,
})
refuseReading(HookRequest.prototype, 'request', { properties: '', dup: '', messageId: '', cmd: '' })
refuseReading(HookSubscription.prototype, 'request', { nl: '', rap: '', rh: '' })

/** A hook can still store its own value under such a name. */
function refuseReading(prototype: object, owner: string, hints: Record<string, string>): void {
  for (const [name, hint] of Object.entries(hints))
    Object.defineProperty(prototype, name, {
      get() {
        throw new UnsupportedHookUse(`${owner}.${name} does not exist${hint && `; ${hint}`}`)
      },
      set(this: object, value: unknown) {
        Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true })
      },
    })
}

/** The copy of a request that its hook gets. */
export function argumentFor<T extends PublishRequest | SubscribeRequest>(request: T): T {
  return Object.assign('filter' in request ? new HookSubscription() : new HookRequest(), request)
}

/** Undoes a hook's changes to the broker's fields of a client. @returns the mistake, if there was one */
export function changeOfClient(client: HookClient): string | undefined {
  const facts = HookClient.factsOf(client)
  const changed = clientFields.filter((name) => client[name] !== facts[name])
  for (const name of changed) Reflect.set(client, name, facts[name])
  if (changed.length === 0) return undefined
  const hint = changed[0] === 'username' ? 'return { username } from authenticate' : 'store the value in another field'
  return `client.${changed[0]} cannot be changed; ${hint}`
}

const requestFields = ['topic', 'filter', 'group', 'payload', 'qos', 'retain', 'properties', 'nl', 'rap', 'rh']

/**
 * @param argument from `argumentFor`
 * @param result a hook of Aedes can also grant a changed copy of a subscription
 * @returns the mistake, if a hook has tried to change its request
 */
export function changeOfRequest(request: object, argument: object, result?: unknown): string | undefined {
  const differing = (other: object, original: object): string | undefined =>
    requestFields.find((name) => Object.hasOwn(other, name) && Reflect.get(other, name) !== Reflect.get(original, name))
  const isCopy = typeof result === 'object' && result !== null && ('topic' in result || 'filter' in result)
  const original = 'filter' in request ? { ...request, topic: request.filter } : request
  const name = differing(argument, original) ?? (isCopy && 'qos' in result ? differing(result, original) : undefined)
  return name && `request.${name} cannot be changed; a hook only allows or denies`
}

/** Hooks of Aedes that have no counterpart, with what replaces each. */
export const aedesHooks: ReadonlyMap<string, string> = new Map([
  ['preConnect', 'use authenticate'],
  ['authorizeForward', 'use an ACL rule with the action receive'],
  ['published', 'use the event published'],
])

/** Aedes gets its hooks by assignment. Without an error, such a program would run a broker that checks nothing. */
export function refuseAssignedHooks<T extends object>(broker: T, names: readonly HookName[]): T {
  for (const name of [...names, ...aedesHooks.keys()])
    if (!(name in broker))
      Object.defineProperty(broker, name, {
        set() {
          const hint = aedesHooks.get(name) ?? 'pass it as an option when you create the broker'
          throw new TypeError(`the hook ${name} cannot be assigned; ${hint}`)
        },
      })
  return broker
}
