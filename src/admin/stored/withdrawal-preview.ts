import { ownerOfPublisher, parsePublisher } from '../../clients/access/authorization/stored-publisher.ts'
import type { AffectedDelayed } from '../api/stored-messages.ts'
import type { AdminServices } from '../services.ts'
import { selected, type StoredSelector } from './selection.ts'

/** About what the topic and the user properties of a dead letter add to its message. */
const letterBytes = 200

/** Counts the delayed messages of one user, and estimates how many dead letters would be dropped if the user were removed. */
export async function previewWithdrawal(
  { delayed, deadLetters, clock }: Pick<AdminServices, 'delayed' | 'deadLetters' | 'clock'>,
  selects: StoredSelector,
): Promise<AffectedDelayed> {
  let [messages, bytes] = [0, 0]
  let owner: string | undefined
  for await (const id of selected(delayed, selects, clock)) {
    owner ??= ownerOfPublisher(parsePublisher(delayed.copyOf(id, true)?.annotation))
    bytes += delayed.bytesOf(id) + letterBytes
    messages++
  }
  if (owner === undefined) return { messages }
  const { countQuota, bytesQuota } = deadLetters
  const room = Math.min(countQuota.roomOf(owner), Math.floor((bytesQuota.roomOf(owner) * messages) / bytes))
  return { messages, ...(messages > room && { lostLetters: messages - room }) }
}
