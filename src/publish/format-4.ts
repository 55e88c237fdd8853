import { isAlive, type RecoveredSession, type Store, type StoredCopy } from '../store/port.ts'
import { RecordReader } from '../store/records/codec.ts'
import type { Table } from '../store/tables/table.ts'
import type { RecentKeys } from './deduplication/recent-keys.ts'
import { outcomeSeconds, sessionPrefix, type TransactionState } from './transactions/transaction.ts'

// Format 4 has message ids and transactions in internal sessions:
//
//   \0dedup/known, \0tx/outcomes   messages with ( key (text) · expiry (varint) )…
//                                  With expiry 0, the text is the owner of the following keys
//   \0dedup/new                    published messages, with "KEY EXPIRY OWNER" as the name of a shared subscription
//   \0tx/KEY                       the state as JSON in the user name. The queue has the half messages, and behind them
//                                  one entry for each that is published
//
// A session of keys can be too large for one atomic step. It ends after its last row, so a start after a crash repeats it.

type Format4Transaction = Omit<TransactionState, 'phase' | 'published'> & {
  readonly phase: TransactionState['phase'] | 'committed' | 'aborted'
}

export function convertMessageIds(sessions: readonly RecoveredSession[], store: Store, ids: RecentKeys): void {
  const known = sessions.find(({ clientId }) => clientId === '\0dedup/known')
  if (known) convertBlocks(known, store, ids)
  const newer = sessions.find(({ clientId }) => clientId === '\0dedup/new')
  if (newer === undefined) return
  for (const { shared } of copiesIn(newer, store)) {
    const [key, expirySeconds, ...owner] = shared?.split(' ') ?? []
    if (key !== undefined) ids.add(key, Number(expirySeconds), owner.join(' '))
  }
  end(newer, store)
}

/** @returns the sessions that are queues of half messages */
export function convertTransactions(
  sessions: readonly RecoveredSession[],
  store: Store,
  states: Table<TransactionState>,
  outcomes: RecentKeys,
): RecoveredSession[] {
  const blocks = sessions.find(({ clientId }) => clientId === `${sessionPrefix}outcomes`)
  if (blocks) convertBlocks(blocks, store, outcomes)
  const queues = new Set(sessions.filter((session) => session !== blocks))
  for (const session of queues) {
    if (session.username === undefined) continue
    const key = session.clientId.slice(sessionPrefix.length)
    const { phase, ...state } = JSON.parse(session.username) as Format4Transaction
    store.atomically(() => {
      if (phase === 'open' || phase === 'publishing') {
        const published = phase === 'open' ? 0 : Math.max(0, session.queue.next - state.messages)
        states.set(key, { ...state, phase, published })
        store.session({ ...session, username: undefined })
      } else {
        outcomes.add((phase === 'committed' ? '+' : '-') + key, outcomes.nowSeconds + outcomeSeconds, state.scope)
        end(session, store)
        queues.delete(session)
      }
    })
  }
  return [...queues]
}

function convertBlocks(session: RecoveredSession, store: Store, keys: RecentKeys): void {
  for (const { message } of copiesIn(session, store)) {
    const payload = message.keep().payload()
    const reader = new RecordReader().over(payload, 0, payload.length)
    for (let owner = ''; reader.left > 0;) {
      const [text, expirySeconds] = [reader.text(), reader.varint()]
      if (expirySeconds === 0) owner = text
      else keys.add(text, expirySeconds, owner)
    }
  }
  end(session, store)
}

/** Skips damaged messages, which the store reports. */
function* copiesIn({ number, queue }: RecoveredSession, store: Store): Iterable<StoredCopy> {
  for (let seq = queue.head; seq < queue.next; seq++) {
    const copy = isAlive(queue.entryOf(seq)) ? store.readNow(queue.lsnOf(seq), number, seq) : undefined
    if (copy !== undefined) yield copy
  }
}

function end({ number, queue }: RecoveredSession, store: Store): void {
  store.ended(number)
  for (let seq = queue.head; seq < queue.next; seq++)
    if (isAlive(queue.entryOf(seq))) store.settled(number, seq + 1, seq, queue.lsnOf(seq))
  queue.release()
}
