import { parseFingerprint } from '../../clients/access/bans/bans.ts'
import type { AccessPreview } from '../api/access.ts'
import type { GroupSummary, SourceDetails } from '../api/destinations.ts'
import type { Impact } from '../api/impact.ts'
import { allOf, api, type ApiCall, type InputOf, pagesOf } from '../api/index.ts'
import { delayedOfBan } from '../stored/delayed-count.ts'
import type { Purged } from '../api/queue.ts'
import type { SessionName } from '../api/sessions.ts'
import { sum } from '../api/units.ts'

// The longer counts of `impacts.ts`.

type AttributeEntries = readonly (readonly [name: string, value: unknown])[]

const limit = 1000

export function withUnreachable(
  impact: Impact,
  { unreachable = [] }: { readonly unreachable?: readonly string[] | undefined },
): Impact {
  return unreachable.length === 0 ? impact : { ...impact, unreachableNodes: unreachable.length }
}

export async function storedMessages(
  details: Promise<Pick<SourceDetails, 'messages' | 'earlierParts'>>,
): Promise<Impact> {
  const { messages, earlierParts = [] } = await details
  return { messages: messages + sum(earlierParts, (part) => part.messages ?? 0) }
}

export async function streamGroup(
  { group, ...stream }: InputOf<typeof api.streams.deleteGroup>,
  call: ApiCall,
): Promise<GroupSummary | undefined> {
  const all = await allOf((page) => call(api.streams.groups, { ...stream, ...page }))
  return all.find((one) => one.group === group)
}

/** Compares the messages before the new position with those before the present one, which a dry run of a trim counts. */
export async function groupMove(
  { to, ...input }: InputOf<typeof api.streams.resetGroup>,
  call: ApiCall,
): Promise<Impact> {
  const { name, node } = input
  const countBefore = async (before: string | number, partition = input.partition): Promise<number> =>
    (await call(api.streams.trim, { name, node, partition, before, dryRun: true })).messages
  const group = await streamGroup(input, call)
  const moves: number[] = []
  for (const { offset, partition } of group ? (group.partitions ?? [{ ...group, partition: undefined }]) : [])
    moves.push((await countBefore(to, partition)) - (await countBefore(offset, partition)))
  // A new group has no position to lose, but its request can be invalid.
  if (group === undefined) await countBefore(to)
  return {
    skippedMessages: sum(moves, (move) => Math.max(0, move)),
    repeatedMessages: sum(moves, (move) => Math.max(0, -move)),
  }
}

export async function retainedCount(input: InputOf<typeof api.retained.deleteAll>, call: ApiCall): Promise<Impact> {
  if (input.cursor === undefined)
    return { retainedMessages: (await call(api.retained.list, { ...input, limit: 1 })).total ?? 0 }
  // Only the first page has a total.
  const read = (cursor = input.cursor) => call(api.retained.list, { ...input, cursor, limit })
  let retainedMessages = 0
  for await (const { items } of pagesOf(read)) retainedMessages += items.length
  return { retainedMessages }
}

export async function sessionImpact(
  { id, user, tenant, node }: SessionName & { readonly node?: string | undefined },
  call: ApiCall,
): Promise<Required<Pick<Impact, 'sessions' | 'queuedMessages' | 'clients'>>> {
  const { queued, inflight, state } = await call(api.sessions.show, { id, user, tenant, node })
  return { sessions: 1, queuedMessages: queued + inflight, clients: state === 'online' ? 1 : 0 }
}

export async function purgeImpact(count: (from?: number) => Promise<Purged>, first?: number): Promise<Impact> {
  let messages = 0
  for await (const { purged } of pagesOf((from: number | undefined = first) => count(from))) messages += purged
  return { messages }
}

export async function banImpact(ban: InputOf<typeof api.bans.add>, call: ApiCall): Promise<Impact> {
  const { client, user, address, tenant } = ban
  const fingerprint = ban.fingerprint && parseFingerprint(ban.fingerprint)
  // In a list, `*` is a wildcard, and an empty name matches nobody.
  const search = { client, user: user || undefined, address: address?.trim(), state: 'online', limit } as const
  const fields = Object.entries({ client, user, tenant, fingerprint }) as ['user', string | undefined][]
  let clients = 0
  for await (const { items } of pagesOf((cursor?: string) => call(api.sessions.list, { ...search, cursor })))
    clients += items.filter((one) =>
      fields.every(([name, value]) => (value ?? one[name] ?? '') === (one[name] ?? '')),
    ).length
  if ((address ?? fingerprint) !== undefined || (client ?? user) === undefined) return { clients }
  const delayed = await delayedOfBan(call, { client, user, tenant })
  return withUnreachable({ clients, delayedMessages: delayed.messages }, delayed)
}

export function accessImpact(removed: Impact, { preview }: { readonly preview?: AccessPreview | undefined }): Impact {
  const { disconnected = 0, subscriptions = 0, queuedMessages = 0 } = preview ?? {}
  return withUnreachable({ ...removed, clients: disconnected, subscriptions, queuedMessages }, preview ?? {})
}

/** How many present values the changes remove or overwrite. */
export function changedValues(present: Readonly<Record<string, string>>, changes: AttributeEntries): number {
  return changes.filter(([name, value]) => Object.hasOwn(present, name) && present[name] !== value).length
}

/** `changedValues` for all devices of these users. */
export async function importedValues(
  users: readonly { readonly name: string; readonly values: unknown }[],
  call: ApiCall,
): Promise<number> {
  let count = 0
  for (const { name, values } of users) {
    const devices = await allOf((page) => call(api.devices.list, { user: name, ...page }))
    const changes = Object.entries(values as object)
    count += sum(devices, ({ user, attributes }) => (user === name ? changedValues(attributes, changes) : 0))
  }
  return count
}

export async function inventoryOf(input: InputOf<typeof api.cluster.inventory>, call: ApiCall): Promise<Impact> {
  return { inventoryItems: (await call(api.cluster.inventory, input)).items.length }
}
