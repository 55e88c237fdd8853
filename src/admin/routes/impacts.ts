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

/** For a route whose own dry run has the counts. */
function fromDryRun<Input extends object, Answer>(
  route: ApiRoute<Input, Answer>,
  count: (answer: Answer, input: Input, call: ApiCall) => Impact | Promise<Impact>,
): Entry {
  return impact(route, async (input, call) => count(await call(route, { ...input, ...dryRun }), input, call))
}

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
  fromDryRun(api.streams.trim, (found) => found),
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
  fromDryRun(api.delayed.deleteAll, (found) => withUnreachable({ delayedMessages: found.messages }, found)),
  impact(api.deadLetters.delete, async (input, call) => {
    // `show` does not find a damaged letter, which can be removed all the same.
    return { deadLetters: (await unlessMissing(call(api.deadLetters.show, input))) ? 1 : 0 }
  }),
  fromDryRun(api.deadLetters.deleteAll, (found) => withUnreachable({ deadLetters: found.messages }, found)),
  fromDryRun(api.deadLetters.replayAll, (found) => withUnreachable({ replayedLetters: found.messages }, found)),

  ...[api.sessions.delete, api.sessions.deleteByPath].map((route) => impact(route, sessionImpact)),
  ...[api.sessions.disconnect, api.sessions.disconnectByPath].map((route) =>
    impact(route, async (input, call) => ({ clients: (await sessionImpact(input, call)).clients })),
  ),
  fromDryRun(api.sessions.deleteAll, (found) => {
    const total = (field: 'sessions' | 'messages' | 'online'): number => sum(found.nodes, (node) => node[field])
    const counts = { sessions: total('sessions'), queuedMessages: total('messages'), clients: total('online') }
    return withUnreachable(counts, found)
  }),
  fromDryRun(api.sessions.disconnectAll, (found) =>
    withUnreachable({ clients: sum(found.nodes, ({ sessions }) => sessions) }, found),
  ),
  ...[api.sessionQueue.purge, api.sessionQueue.purgeByPath].map((route) =>
    impact(route, (input, call) => purgeImpact((from) => call(route, { ...input, ...dryRun, from }), input.from)),
  ),
  impact(api.bans.add, banImpact),
  fromDryRun(api.bans.delete, ({ removed }) => ({ bans: removed })),
  fromDryRun(api.access.deleteUser, (answer) => accessImpact({ users: 1 }, answer)),
  fromDryRun(api.access.deleteRule, (answer) => accessImpact({ rules: 1 }, answer)),
  fromDryRun(api.access.deleteGroup, (answer) => accessImpact({ members: answer.changed }, answer)),
  fromDryRun(api.access.apply, (answer, input) => {
    const users = input.users?.filter(({ user }) => user === undefined).length ?? 0
    const rules = input.rules?.filter(({ rule }) => rule === undefined).length ?? 0
    return accessImpact({ users, rules }, answer)
  }),
  fromDryRun(api.access.importUsers, async (answer, { attributes = [] }, call) =>
    accessImpact({ attributes: await importedValues(attributes, call) }, answer),
  ),
  impact(api.tokens.delete, async ({ name, node }, call) => {
    const all = await allOf((page) => call(api.tokens.list, { node, ...page }))
    if (!all.some((token) => token.name === name)) throw missing('token', name)
    return { tokens: 1 }
  }),
  fromDryRun(api.config.reload, ({ disconnected, subscriptions, deleted }) => {
    return { clients: disconnected, subscriptions, users: deleted?.users ?? 0 }
  }),
  fromDryRun(api.config.deleteMissingUsers, ({ users, sessions, messages = 0 }) => {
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
  fromDryRun(api.devices.revoke, () => ({ certificates: 1 })),
  impact(api.commands.cancel, async ({ id, node }, call) => {
    const { statuses, resumable } = await call(api.commands.show, { id, node })
    return { recipients: statuses.waiting + (resumable ? statuses['not-sent'] : 0) }
  }),
  impact(api.desired.delete, async (input, call) => ({
    desiredValues: Object.keys((await call(api.desired.show, input)).values).length,
  })),
  fromDryRun(api.desired.unset, ({ removed }) => {
    return { desiredValues: sum(removed, ({ values }) => Object.keys(values).length) }
  }),

  fromDryRun(api.exchanges.delete, (found) => ({ exchanges: 1, ...found })),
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
