import type { BrokerServices } from '../../clients/broker-services.ts'
import { json } from '../../coordination/port/wire/fields.ts'
import {
  boolean,
  both,
  number,
  object,
  objectWith,
  oneOf,
  optional,
  string,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import { mqttExchange } from '../../base/message/amqp/names.ts'
import type { ReplicatedTable } from '../../coordination/tables/table.ts'
import type { Quota } from '../../base/quotas/quotas.ts'
import { namedHolder } from '../../base/quotas/holder-uses.ts'
import { bindingKey, bindingShape, type ExchangeBinding, type ExchangeType, exchangeTypes } from './binding.ts'

export type Exchange = TypeOf<typeof exchangeShape>
const exchangeShape = objectWith({
  name: string,
  type: oneOf(...exchangeTypes),
  isDurable: boolean,
  /** The exchange is deleted when its last binding has ended. */
  isAutoDelete: boolean,
  /** Only other exchanges give it messages. */
  isInternal: boolean,
  /** The exchange that gets the messages for which this one has no recipient. */
  alternate: optional(string),
  /** The operator has set `alternate`, and clients need not repeat it. */
  isAlternateByPolicy: optional(boolean),
  /** It was declared as `x-delayed-message`, and `type` is its `x-delayed-type`. */
  isDelayed: optional(boolean),
})

export interface TenantExchange {
  readonly prefix: string
  readonly exchange: Exchange
  readonly isBuiltIn: boolean
}

/** A binding between two exchanges. */
export interface ExchangeLink extends ExchangeBinding {
  readonly destination: string
  readonly destinationDeclaredMs: number
}

/**
 * An exchange or a link, which exists while it was declared after its last deletion. Nodes take the later of each time, so
 * simultaneous declarations give one exchange, and the bindings of a deleted exchange stay older than its deletion.
 */
type Row = TypeOf<typeof rowShape>
const rowShape = objectWith({
  /** The prefix of the tenant's topics. */
  prefix: string,
  owner: string,
  declaredMs: number,
  deletedMs: number,
  exchange: optional(exchangeShape),
  link: optional<ExchangeLink>(both(bindingShape, object({ destination: string, destinationDeclaredMs: number }))),
})

const predeclaredTypes: readonly (readonly [string, ExchangeType])[] = [
  ['', 'direct'],
  ['amq.direct', 'direct'],
  ['amq.fanout', 'fanout'],
  [mqttExchange, 'topic'],
  ['amq.headers', 'headers'],
  ['amq.match', 'headers'],
]
const predeclared = new Map<string, Exchange>(
  predeclaredTypes.map(([name, type]) => [
    name,
    { name, type, isDurable: true, isAutoDelete: false, isInternal: false },
  ]),
)

/** Each new link between nodes begins with all rows. */
const maxTableBytes = 64 * 1024 * 1024
/** Beyond this, the older half of the deletions is forgotten. */
const maxDeletionBytes = 8 * 1024 * 1024

interface ExchangeListener {
  /** Called when a deletion may have ended bindings of the exchange. */
  deleted(prefix: string, name: string): void
  /** @param link undefined: it has ended */
  linkChanged(key: string, prefix: string, link: ExchangeLink | undefined): void
}

/** The exchanges of all tenants and the links between them, on every node. A tenant is named by the prefix of its topics. */
export class ExchangeTable {
  /** Grows with each change. */
  version = 0
  readonly #rows: ReplicatedTable<Row>
  readonly #quota: Quota
  readonly #clock: BrokerServices['clock']
  #deletionBytes = 0

  constructor(parts: Pick<BrokerServices, 'replicatedTables' | 'clock' | 'sessions' | 'limits'>) {
    this.#clock = parts.clock
    this.#quota = parts.sessions.quotas.create('the part of limits.sessionBytes for exchanges', () =>
      Math.min(maxTableBytes, Math.floor(parts.limits.sessionBytes / 4)),
    )
    this.#rows = parts.replicatedTables.open({ name: 'exchanges', isStored: true, codec: json(rowShape), merge })
    for (const [key, row] of this.#rows) this.#count(key, row, 1)
    this.#rows.onChange(({ key, row, before }) => {
      this.version++
      if (before) this.#count(key, before, -1)
      if (row) this.#count(key, row, 1)
    })
  }

  /** Reports the present links, and each later change. */
  follow(listener: ExchangeListener): void {
    for (const [key, row] of this.#rows) if (row.link && exists(row)) listener.linkChanged(key, row.prefix, row.link)
    this.#rows.onChange(({ key, row, before }) => {
      if (row === undefined) return
      if (row.link) listener.linkChanged(key, row.prefix, exists(row) ? row.link : undefined)
      if (row.exchange && row.deletedMs > (before?.deletedMs ?? 0)) listener.deleted(row.prefix, row.exchange.name)
      if (this.#deletionBytes > maxDeletionBytes) this.#forgetDeletions()
    })
  }

  find(prefix: string, name: string): Exchange | undefined {
    return predeclared.get(name) ?? this.#existing(exchangeKey(prefix, name))?.exchange
  }

  /** The declared exchanges of all tenants, and the built-in ones of one tenant, without its default exchange. */
  *all(prefix: string): Generator<TenantExchange> {
    for (const exchange of predeclared.values()) if (exchange.name !== '') yield { prefix, exchange, isBuiltIn: true }
    for (const [, row] of this.#rows)
      if (row.exchange && exists(row)) yield { prefix: row.prefix, exchange: row.exchange, isBuiltIn: false }
  }

  /** For a binding of an exchange that exists. */
  declaredMsOf(prefix: string, name: string): number {
    return this.#rows.get(exchangeKey(prefix, name))?.declaredMs ?? 1
  }

  /** Whether the exchange that was declared at this time has been deleted. */
  hasEnded(prefix: string, name: string, declaredMs: number): boolean {
    return declaredMs <= (this.#rows.get(exchangeKey(prefix, name))?.deletedMs ?? 0)
  }

  /** @returns why there is no space for it */
  declare(prefix: string, exchange: Exchange, owner: string): string | undefined {
    return this.#add(exchangeKey(prefix, exchange.name), { prefix, owner, exchange })
  }

  delete(prefix: string, name: string): void {
    this.remove(exchangeKey(prefix, name))
  }

  /** @returns why there is no space for it */
  link(prefix: string, link: ExchangeLink): string | undefined {
    return this.#add(linkKey(prefix, link), { prefix, owner: link.owner, link })
  }

  remove(key: string): void {
    const row = this.#existing(key)
    if (row) this.#rows.merge(key, { ...row, deletedMs: Math.max(Math.floor(this.#clock.wall()), row.declaredMs) })
  }

  /** For a link whose exchange is deleted. Each node does this, so the time must not be that of a later link with the key. */
  removeEnded(key: string): void {
    const row = this.#existing(key)
    if (row) this.#rows.merge(key, { ...row, deletedMs: row.declaredMs })
  }

  #existing(key: string): Row | undefined {
    const row = this.#rows.get(key)
    return row && exists(row) ? row : undefined
  }

  #add(key: string, content: Omit<Row, 'declaredMs' | 'deletedMs'>): string | undefined {
    if (this.#existing(key)) return undefined
    const why = this.#quota.refuse(content.owner, sizeOf(key))
    if (why !== undefined) return why
    const deletedMs = this.#rows.get(key)?.deletedMs ?? 0
    const declaredMs = Math.max(Math.floor(this.#clock.wall()), deletedMs + 1)
    this.#rows.merge(key, { ...content, declaredMs, deletedMs })
    return undefined
  }

  #count(key: string, row: Row, sign: 1 | -1): void {
    if (!exists(row)) this.#deletionBytes += sign * sizeOf(key)
    else if (sign > 0) this.#quota.take(row.owner, sizeOf(key), holderOf(row))
    else this.#quota.release(row.owner, sizeOf(key), holderOf(row))
  }

  #forgetDeletions(): void {
    const deleted = [...this.#rows].filter(([, row]) => !exists(row)).sort(([, a], [, b]) => a.deletedMs - b.deletedMs)
    for (const [key] of deleted) if (this.#deletionBytes > maxDeletionBytes / 2) this.#rows.forget(key)
  }
}

export function exchangeKey(prefix: string, name: string): string {
  return `${prefix} ${name}`
}

export function linkKey(prefix: string, link: Parameters<typeof bindingKey>[0] & { destination: string }): string {
  return JSON.stringify([prefix, link.destination]) + bindingKey(link)
}

function exists({ declaredMs, deletedMs }: Row): boolean {
  return declaredMs > deletedMs
}

function holderOf({ exchange, link }: Pick<Row, 'exchange' | 'link'>): string {
  return namedHolder('exchange', exchange?.name ?? link?.destination ?? '')
}

/** An estimate of the memory of a row. */
function sizeOf(key: string): number {
  return 1000 + 4 * key.length
}

function merge(known: Row, other: Row): Row {
  const contentOf = (row: Row): string => JSON.stringify([row.owner, row.exchange, row.link])
  const isLater =
    other.declaredMs === known.declaredMs ? contentOf(other) > contentOf(known) : other.declaredMs > known.declaredMs
  const later = isLater ? other : known
  const deletedMs = Math.max(known.deletedMs, other.deletedMs)
  return later.deletedMs === deletedMs ? later : { ...later, deletedMs }
}
