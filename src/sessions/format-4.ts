import { parsePropertyEntry } from './property-entries.ts'
import type { SessionContext } from './session-context.ts'
import type { Session } from './session.ts'

/** Turns a restored subscription that holds the conditions of another one into a row. False: it is a real subscription. */
export function convertPropertyEntry(session: Session, entry: string, { store, conditions }: SessionContext): boolean {
  const parsed = parsePropertyEntry(entry)
  if (parsed === undefined) return false
  const [filter] = parsed
  session.unsubscribe(entry)
  session.restoreConditions(...parsed)
  store.atomically(() => {
    conditions.save(session, filter)
    store.unsubscribed(session.number, entry)
  })
  return true
}
