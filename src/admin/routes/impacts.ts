import type { Impact } from '../api/impact.ts'
import { allOf, api, type ApiCall, type ApiRoute } from '../api/index.ts'
import { sum } from '../api/units.ts'
import { missing } from '../http/problem.ts'
import { unlessMissing } from '../http/requests.ts'
import type { Route } from '../http/route.ts'
import {
  accessImpact,
  banImpact,
  changedValues,
  groupMove,
  importedValues,
  inventoryOf,
  purgeImpact,
  retainedCount,
  sessionImpact,
  storedMessages,
  streamGroup,
  withUnreachable,
} from './impact-counts.ts'

type Entry = readonly [ApiRoute, NonNullable<Route['impact']>]

function impact<Input>(route: ApiRoute<Input>, count: (input: Input, call: ApiCall) => Promise<Impact>): Entry {
  return [route, count]
}

const dryRun = { dryRun: true } as const

/**
 * What each destructive route would affect. An entry only calls routes that read, or dry runs, so it has the limits of its caller and
 * reaches the right nodes. A route that works in pages counts the following pages too.
 */
const impacts: readonly Entry[] = [
  ...[api.queues, api.streams].flatMap((routes) => [
    impact(routes.delete, ({ name, node }, call) => storedMessages(call(routes.show, { name, node }))),
    impact(routes.set as typeof api.queues.set, async (input, call) => {
      const existing = await unlessMissing(call(routes.show, { name: input.name }))
      const settings = { ...input, ...dryRun, deleteMessages: true }
      const changed = existing && (await call(routes.set as typeof api.queues.set, settings))
      return { messages: changed?.deletedMessages ?? 0 }
    }),
  ]),
  impact(api.queues.purge, (input, call) => storedMessages(call(api.queues.show, input))),
  impact(api.streams.trim, (input, call) => call(api.streams.trim, { ...input, ...dryRun })),
  impact(api.streams.resetGroup, groupMove),
  impact(api.streams.deleteGroup, async (input, call) => {
    const group = await streamGroup(input, call)
    if (group === undefined) throw missing('group', input.group)
    return { consumerGroups: 1, unreadMessages: group.lag }
  }),
  impact(api.outputs.rewind, async ({ to, ...output }, call) => {
    const { skippedUnsent, repeatedMessages } = await call(api.outputs.rewindEffect, { ...output, to: String(to) })
    return { skippedMessages: skippedUnsent, repeatedMessages }
  }),
  impact(api.outputs.delete, async (input, call) => ({ messages: (await call(api.outputs.show, input)).lagMessages })),
  impact(api.storedOutputs.remove, (input, call) => call(api.storedOutputs.show, input).then(() => ({ outputs: 1 }))),

  impact(api.retained.delete, (input, call) => call(api.retained.get, input).then(() => ({ retainedMessages: 1 }))),
  impact(api.retained.deleteAll, retainedCount),
  impact(api.delayed.delete, (input, call) => call(api.delayed.show, input).then(() => ({ delayedMessages: 1 }))),
  impact(api.delayed.deleteAll, async (input, call) => {
    const found = await call(api.delayed.deleteAll, { ...input, ...dryRun })
    return withUnreachable({ delayedMessages: found.messages }, found)
  }),
  impact(api.deadLetters.delete, async (input, call) => {
    // `show` does not find a damaged letter, which can be removed all the same.
    return { deadLetters: (await unlessMissing(call(api.deadLetters.show, input))) ? 1 : 0 }
  }),
  impact(api.deadLetters.deleteAll, async (input, call) => {
    const found = await call(api.deadLetters.deleteAll, { ...input, ...dryRun })
    return withUnreachable({ deadLetters: found.messages }, found)
  }),
  impact(api.deadLetters.replayAll, async (input, call) => {
    const found = await call(api.deadLetters.replayAll, { ...input, ...dryRun })
    return withUnreachable({ replayedLetters: found.messages }, found)
  }),

  ...[api.sessions.delete, api.sessions.deleteByPath].map((route) => impact(route, sessionImpact)),
  ...[api.sessions.disconnect, api.sessions.disconnectByPath].map((route) =>
    impact(route, async (input, call) => ({ clients: (await sessionImpact(input, call)).clients })),
  ),
  impact(api.sessions.deleteAll, async (input, call) => {
    const found = await call(api.sessions.deleteAll, { ...input, ...dryRun })
    const total = (field: 'sessions' | 'messages' | 'online'): number => sum(found.nodes, (node) => node[field])
    const counts = { sessions: total('sessions'), queuedMessages: total('messages'), clients: total('online') }
    return withUnreachable(counts, found)
  }),
  impact(api.sessions.disconnectAll, async (input, call) => {
    const found = await call(api.sessions.disconnectAll, { ...input, ...dryRun })
    return withUnreachable({ clients: sum(found.nodes, ({ sessions }) => sessions) }, found)
  }),
  ...[api.sessionQueue.purge, api.sessionQueue.purgeByPath].map((route) =>
    impact(route, (input, call) => purgeImpact((from) => call(route, { ...input, ...dryRun, from }), input.from)),
  ),
  impact(api.bans.add, banImpact),
  impact(api.bans.delete, async (input, call) => ({
    bans: (await call(api.bans.delete, { ...input, ...dryRun })).removed,
  })),

  impact(api.access.deleteUser, async (input, call) =>
    accessImpact({ users: 1 }, await call(api.access.deleteUser, { ...input, ...dryRun })),
  ),
  impact(api.access.deleteRule, async (input, call) =>
    accessImpact({ rules: 1 }, await call(api.access.deleteRule, { ...input, ...dryRun })),
  ),
  impact(api.access.deleteGroup, async (input, call) => {
    const answer = await call(api.access.deleteGroup, { ...input, ...dryRun })
    return accessImpact({ members: answer.changed }, answer)
  }),
  impact(api.access.apply, async (input, call) => {
    const users = input.users?.filter(({ user }) => user === undefined).length ?? 0
    const rules = input.rules?.filter(({ rule }) => rule === undefined).length ?? 0
    return accessImpact({ users, rules }, await call(api.access.apply, { ...input, ...dryRun }))
  }),
  impact(api.access.importUsers, async (input, call) => {
    const answer = await call(api.access.importUsers, { ...input, ...dryRun })
    return accessImpact({ attributes: await importedValues(input.attributes ?? [], call) }, answer)
  }),
  impact(api.tokens.delete, async ({ name, node }, call) => {
    const all = await allOf((page) => call(api.tokens.list, { node, ...page }))
    if (!all.some((token) => token.name === name)) throw missing('token', name)
    return { tokens: 1 }
  }),
  impact(api.config.reload, async (input, call) => {
    const { disconnected, subscriptions, deleted } = await call(api.config.reload, { ...input, ...dryRun })
    return { clients: disconnected, subscriptions, users: deleted?.users ?? 0 }
  }),
  impact(api.config.deleteMissingUsers, async (input, call) => {
    const { users, sessions, messages = 0 } = await call(api.config.deleteMissingUsers, { ...input, ...dryRun })
    return { users, sessions, queuedMessages: messages }
  }),

  impact(api.devices.delete, (input, call) => call(api.devices.show, input).then(() => ({ devices: 1 }))),
  impact(api.devices.set, async ({ attributes, ...device }, call) => {
    const present = await call(api.devices.show, device)
    // Only an import removes a value that the device has from its user.
    const own = Object.entries(attributes).filter(
      ([name, value]) => value || present.userAttributes?.[name] !== present.attributes[name],
    )
    return { attributes: changedValues(present.attributes, own) }
  }),
  impact(api.devices.revoke, (input, call) =>
    call(api.devices.revoke, { ...input, ...dryRun }).then(() => ({ certificates: 1 })),
  ),
  impact(api.commands.cancel, async ({ id, node }, call) => {
    const { statuses, resumable } = await call(api.commands.show, { id, node })
    return { recipients: statuses.waiting + (resumable ? statuses['not-sent'] : 0) }
  }),
  impact(api.desired.delete, async (input, call) => ({
    desiredValues: Object.keys((await call(api.desired.show, input)).values).length,
  })),
  impact(api.desired.unset, async (input, call) => {
    const { removed } = await call(api.desired.unset, { ...input, ...dryRun })
    return { desiredValues: sum(removed, ({ values }) => Object.keys(values).length) }
  }),

  impact(api.exchanges.delete, async (input, call) => ({
    exchanges: 1,
    ...(await call(api.exchanges.delete, { ...input, ...dryRun })),
  })),
  impact(api.bindings.delete, async (input, call) => ({
    bindings: (await call(api.bindings.add, { ...input, ...dryRun })).created ? 0 : 1,
  })),
  impact(api.kafkaTransactions.abort, async ({ id, user, tenant, node }, call) => {
    const all = await allOf((page) => call(api.kafkaTransactions.list, { user, tenant, node, ...page }))
    const isMeant = (one: (typeof all)[number]): boolean => one.id === id && one.user === user && one.tenant === tenant
    return { transactions: all.filter((one) => one.state === 'open' && isMeant(one)).length }
  }),
  impact(api.cluster.evict, ({ node }, call) => inventoryOf({ of: node }, call)),
  impact(api.cluster.leave, async ({ node, force }, call) =>
    force ? inventoryOf({ node }, call) : { inventoryItems: 0 },
  ),
]

/** Gives the destructive routes their previews. */
export function withImpacts(routes: readonly Route[]): Route[] {
  return routes.map((route) => {
    const entry = impacts.find(([{ method, path }]) => method === route.method && path === route.path)
    return entry ? { ...route, impact: entry[1] } : route
  })
}
