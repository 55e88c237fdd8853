import type { ClientDefinition } from '../../destinations/definition.ts'
import type { SourceDetails } from '../api/destinations.ts'
import { api, type ApiCall } from '../api/index.ts'
import { AdminProblem } from '../http/problem.ts'
import type { DestinationAdmin } from './destination-admin.ts'
import { plural } from '../../base/util/quantities.ts'

/** The settings under which a queue or stream deletes messages by itself. */
interface Retention {
  readonly maxMessages: number
  readonly maxBytes: number
  readonly maxAgeSeconds: number
  /** The key by which it is compacted. */
  readonly compactedBy: string | undefined
}

/**
 * Changing settings is not meant to delete messages, so a request that would do so must ask for it.
 * @returns about how many messages the new settings delete
 * @throws AdminProblem if there are any, unless `isAccepted`
 */
export async function checkDeletions(
  admin: DestinationAdmin,
  call: ApiCall,
  name: string,
  next: ClientDefinition,
  isAccepted: boolean,
): Promise<number> {
  const { hosted, partitions } = admin.services.destinations
  const address = admin.addressOf(name)
  const present = partitions.definitionOf(address) ?? hosted.get(address)?.state.definition
  if (present === undefined || present.kind === 'buffer') return 0
  const tighter = tightened(retentionOf(present), retentionOf(next))
  if (tighter === undefined) return 0
  const count = admin.countOf(name)
  let messages = 0
  for (let at = 0; at < count; at++) {
    const part = { name, partition: count > 1 ? at : undefined }
    const details = await call(admin.kind === 'queue' ? api.queues.show : api.streams.show, part)
    const old = await olderThan(call, part, details, admin.services.clock.wall() - tighter.maxAgeSeconds * 1000)
    messages += Math.max(excessOf(details, tighter), old)
  }
  if (messages === 0 || isAccepted) return messages
  const amount = `${tighter.compactedBy === undefined ? 'about' : 'up to'} ${plural(messages, 'message')}`
  const detail = `nothing was changed, because these settings would delete ${amount} of the ${admin.kind} ${name}`
  throw new AdminProblem(409, 'deletes-messages', `${detail}: confirm that with deleteMessages (--delete-messages)`)
}

function retentionOf(definition: ClientDefinition): Retention {
  const isStream = definition.kind === 'stream'
  const drops = isStream || definition.overflow !== 'reject'
  const { maxMessages = Infinity, maxBytes = Infinity } = drops ? definition : {}
  const maxAgeSeconds = (isStream ? definition.maxAgeSeconds : undefined) ?? Infinity
  return {
    maxMessages,
    maxBytes,
    maxAgeSeconds,
    compactedBy: isStream && definition.compact ? definition.key : undefined,
  }
}

/** Only the limits that become lower, because the others already delete as much. Undefined: there are none. */
function tightened(before: Retention, after: Retention): Retention | undefined {
  const keys = ['maxMessages', 'maxBytes', 'maxAgeSeconds'] as const
  const [maxMessages, maxBytes, maxAgeSeconds] = keys.map((key) => (after[key] < before[key] ? after[key] : Infinity))
  const compactedBy = after.compactedBy === before.compactedBy ? undefined : after.compactedBy
  if (compactedBy === undefined && keys.every((key) => after[key] >= before[key])) return undefined
  return { maxMessages: maxMessages!, maxBytes: maxBytes!, maxAgeSeconds: maxAgeSeconds!, compactedBy }
}

function excessOf({ messages, bytes }: SourceDetails, { maxMessages, maxBytes, compactedBy }: Retention): number {
  const byBytes = bytes > maxBytes ? Math.ceil(messages * (1 - maxBytes / bytes)) : 0
  return Math.max(0, messages - maxMessages, byBytes, compactedBy === undefined ? 0 : messages - 1)
}

async function olderThan(
  call: ApiCall,
  part: { readonly name: string; readonly partition: number | undefined },
  { messages, firstOffset = 0, nextOffset = 0 }: SourceDetails,
  sinceMs: number,
): Promise<number> {
  if (sinceMs <= 0 || messages === 0) return 0
  const [first] = (await call(api.streams.peek, { ...part, from: new Date(sinceMs).toISOString(), limit: 1 })).items
  // A compacted stream has fewer messages than offsets.
  return Math.min(messages, (first?.offset ?? nextOffset) - firstOffset)
}
