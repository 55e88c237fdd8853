import { AddressRange } from '../access/address-range.ts'
import type { Session } from '../sessions/session.ts'
import { malformed } from './problem.ts'
import { type Expression, expression } from './session-block.ts'
import { columns } from './session-columns.ts'
import { TextPattern } from './text-pattern.ts'

/** Selects sessions. Those that match all given fields are selected. */
export interface SessionFilter {
  /** Exact client id. */
  readonly id?: string | undefined
  /** Client id; `*` stands for any characters. */
  readonly client?: string | undefined
  /** User name; `*` stands for any characters. */
  readonly user?: string | undefined
  /** Address or network (`10.0.0.0/8`) of connected clients. */
  readonly address?: string | undefined
  readonly tenant?: string | undefined
  readonly state?: 'online' | 'offline' | undefined
  /** Offline for at least this time. */
  readonly offlineSeconds?: number | undefined
  /** More subscriptions than this. */
  readonly subscriptionsAbove?: number | undefined
  /** More queued messages than this. */
  readonly queuedAbove?: number | undefined
}

/**
 * The conditions of a filter. They run for all sessions, so they allocate nothing.
 * @throws AdminProblem when `address` is invalid
 */
export function sessionConditions(filter: SessionFilter, nowMs: number): Expression<boolean>[] {
  const { id, client, user, address, tenant, state, offlineSeconds, subscriptionsAbove, queuedAbove } = filter
  const isOnline = state === 'online'
  return [
    state !== undefined && expression(columns.online, (online) => online === isOnline),
    offlineSeconds !== undefined && expression(columns.online, (online) => !online),
    offlineSeconds !== undefined && expression(columns.sinceSeconds, (since) => since <= nowMs / 1000 - offlineSeconds),
    subscriptionsAbove !== undefined && expression(columns.subscriptions, (count) => count > subscriptionsAbove),
    tenant !== undefined && expression(columns.tenant, (name) => name === tenant),
    id !== undefined && expression(columns.client, (text) => text === id),
    client !== undefined && expression(columns.client, patternTest(client)),
    user !== undefined && expression(columns.user, patternTest(user)),
    address !== undefined && expression(columns.address, addressTest(address)),
    queuedAbove !== undefined && expression(columns.outbox, (outbox) => (outbox?.waiting ?? 0) > queuedAbove),
  ].filter((condition) => condition !== false)
}

/** `sessionConditions` for single sessions. */
export function sessionTest(filter: SessionFilter, nowMs: number): (session: Session) => boolean {
  const conditions = sessionConditions(filter, nowMs)
  return (session) => conditions.every(({ column, evaluate }) => evaluate(column.of(session)))
}

function patternTest(given: string): (text: string | undefined) => boolean {
  const pattern = new TextPattern(given)
  return (text) => text !== undefined && pattern.matches(text)
}

function addressTest(given: string): (remote: string | undefined) => boolean {
  const range = AddressRange.parse(given)
  if (!range) throw malformed('address: it is an address or a network, such as 10.0.0.0/8')
  return (remote) => remote !== undefined && range.has(remote)
}
