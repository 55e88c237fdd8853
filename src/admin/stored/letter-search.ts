import { inSlices, type SliceClock, Slices, type WaitingSteps } from '../../base/util/steps.ts'
import type { Page, PageRequest, SortKey } from '../api/pages.ts'
import type { DeadLetterItem, LetterFilters } from '../api/stored-messages.ts'
import { bufferAddress } from '../../destinations/address.ts'
import { sourceOfRecipient } from '../../destinations/letter-counts.ts'
import { encodeName } from '../../base/message/amqp/names.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { topicMatches } from '../../base/message/topic.ts'
import { pageBytes, textBytes } from '../pages.ts'
import type { MessageTest } from './message-test.ts'

/** One request searches so many letters of a node. Each of them may have to be read from the disk. */
export const searchedLetters = 5000
const searchedBytes = 32 * 2 ** 20
/** An expression can be slow, and another node waits only a few seconds for the answer. */
const searchedMs = 2000

type SearchedLetter = Omit<DeadLetterItem, 'id' | 'node'>

/** A damaged letter matches no filter. @param ageSeconds the time since it was written */
export function matchesFilters(letter: SearchedLetter, filters: LetterFilters, ageSeconds: () => number): boolean {
  const { filter, reason, client, tenant, queue, stream, output, since, until, olderSeconds, newerSeconds } = filters
  if (letter.at === undefined) return false
  const source = letter.isOfSource ? sourceOfRecipient(letter.client!) : undefined
  const named = (name: string): string => (tenant === undefined || name.includes('@') ? name : `${name}@${tenant}`)
  // Without `tenant`, the topics of tenants have their prefix, so that a filter does not select them by accident.
  const prefix = tenant === undefined && letter.tenant !== undefined ? new TenantTopicPrefix(letter.tenant).text : ''
  return (
    (reason === undefined || reason === letter.reason) &&
    (client === undefined || client === letter.client) &&
    (tenant === undefined || tenant === letter.tenant) &&
    (queue === undefined ||
      source === `$queue/${named(queue)}` ||
      (queue.includes('@') && source === `$queue/${named(encodeName(queue))}`)) &&
    (stream === undefined || source === `$stream/${named(stream)}`) &&
    (output === undefined || source === bufferAddress(output)) &&
    (filter === undefined || topicMatches(filter, prefix + letter.topic!)) &&
    (since === undefined || Date.parse(letter.at) >= since.ms) &&
    (until === undefined || Date.parse(letter.at) < until.ms) &&
    (olderSeconds === undefined || ageSeconds() >= olderSeconds) &&
    (newerSeconds === undefined || ageSeconds() <= newerSeconds)
  )
}

/**
 * The matches in one part of a list. If the part ends before the page is full, the page says where the search continues.
 * @param part what follows the cursor of the request, with at most `size` entries. Its `total` counts all that follow
 * @param examine gives the letter, and whether it matches
 * @param untested what `examine` counts
 */
export async function searchPart<Entry>(
  part: Page<Entry>,
  size: number,
  { limit, cursor }: PageRequest,
  examine: (entry: Entry) => readonly [letter: DeadLetterItem, isMatch: boolean | WaitingSteps<boolean>],
  clock: SliceClock,
  untested: MessageTest['untested'],
): Promise<Page<DeadLetterItem>> {
  const slices = new Slices(clock, 1)
  const endMs = clock.now() + searchedMs
  const items: DeadLetterItem[] = []
  const keys: SortKey[] = []
  let [total, bytes, shownBytes, count] = [0, 0, 0, 0]
  // Only the first page goes on to count all matches.
  while (
    count < part.items.length &&
    bytes < searchedBytes &&
    (count === 0 || clock.now() < endMs) &&
    shownBytes < pageBytes &&
    (cursor === undefined || total < limit)
  ) {
    const [letter, outcome] = examine(part.items[count]!)
    const isMatch = typeof outcome === 'boolean' ? outcome : await inSlices(outcome, clock)
    if (isMatch && total++ < limit) {
      items.push(letter)
      shownBytes += textBytes(letter)
      keys.push(part.keys[count]!)
    }
    count++
    bytes += letter.bytes ?? 0
    if (slices.isOver()) await slices.next()
  }
  const hasMore = count < part.items.length || (count === size && part.total > size) || part.searchedTo !== undefined
  return {
    items,
    keys,
    total,
    descending: part.descending,
    search: { scanned: count, remaining: part.total - count, ...untested },
    ...((hasMore || cursor !== undefined) && { isPartial: true }),
    ...(hasMore && { searchedTo: part.keys[count - 1]! }),
  }
}
