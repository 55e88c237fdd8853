import { AddressRanges } from '../../base/platform/net/address-ranges.ts'
import { hostOf, networkOf } from '../../clients/connections/address.ts'
import type { SessionFilter } from '../api/sessions.ts'
import { malformed } from '../http/problem.ts'
import { type BlockExpression, expression, type ListedSession } from './session-block.ts'
import { columns } from './session-columns.ts'
import { TextPattern } from '../text-pattern.ts'

/**
 * The conditions of a filter. They run for all sessions, so only the address and `ignoreCase` allocate.
 * @throws AdminProblem when `address` is invalid
 */
export function sessionConditions(filter: SessionFilter, nowMs: number): BlockExpression<boolean>[] {
  const { id, client, user, address, tenant, state, offlineSeconds, subscriptionsAbove, queuedAbove } = filter
  const isOnline = state === 'online'
  return [
    state !== undefined && expression(columns.online, (online) => online === isOnline),
    offlineSeconds !== undefined && expression(columns.online, (online) => !online),
    offlineSeconds !== undefined && expression(columns.sinceSeconds, (since) => since <= nowMs / 1000 - offlineSeconds),
    subscriptionsAbove !== undefined && expression(columns.subscriptions, (count) => count > subscriptionsAbove),
    tenant !== undefined && expression(columns.tenant, (name) => name === tenant),
    id !== undefined && expression(columns.client, (text) => text === id),
    client !== undefined && expression(columns.client, patternTest(client, filter)),
    user !== undefined && expression(columns.user, patternTest(user, filter)),
    address !== undefined && expression(columns.address, addressTest(address)),
    queuedAbove !== undefined && expression(columns.outbox, (outbox) => (outbox?.waiting ?? 0) > queuedAbove),
  ].filter((condition) => condition !== false)
}

/** `sessionConditions` for single sessions. */
export function sessionTest(filter: SessionFilter, nowMs: number): (session: ListedSession) => boolean {
  const conditions = sessionConditions(filter, nowMs)
  return (session) => conditions.every(({ column, evaluate }) => evaluate(column.of(session)))
}

function patternTest(given: string, { ignoreCase }: SessionFilter): (text: string | undefined) => boolean {
  const pattern = new TextPattern(ignoreCase ? given.toLowerCase() : given)
  return (text) => text !== undefined && pattern.matches(ignoreCase ? text.toLowerCase() : text)
}

const v4Start = /^(::ffff:)?\d+\./

/** @throws AdminProblem */
export function addressTest(given: string): (remote: string | undefined) => boolean {
  const network = networkOf(given)
  if (network === undefined) throw malformed('address: must be an IP address or a network, such as 10.0.0.0/8')
  const range = new AddressRanges([network])
  // An IPv6 range such as `::/0` selects no IPv4 client, although it contains their mapped addresses.
  const isV4 = network.includes('.')
  return (remote) => remote !== undefined && v4Start.test(remote) === isV4 && range.has(hostOf(remote))
}
