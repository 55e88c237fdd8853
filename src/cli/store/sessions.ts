import { overheadBytes } from '../../mqtt/message.ts'
import { sourcePrefix } from '../../destinations/source.ts'
import type { OfflineSession, OfflineStore } from '../../store/inspect/offline.ts'
import type { FigureVolume } from './figures.ts'

export interface ListedSession {
  readonly session: OfflineSession
  messages: number
  bytes: number
}

/** The stored sessions. A queue or stream consists of many, and is listed as one with all its messages. */
export function listedSessions({ sessions }: OfflineStore): ListedSession[] {
  const listed: ListedSession[] = []
  const sources = new Map<string, ListedSession>()
  const parts: OfflineSession[] = []
  for (const session of sessions.values()) {
    const { head, queue } = session
    const entry = { session, messages: queue.messages, bytes: queue.bytes }
    const source = sourceOf(session)
    if (source === head.clientId) sources.set(source, entry)
    if (source === undefined || source === head.clientId) listed.push(entry)
    else parts.push(session)
  }
  for (const part of parts) {
    const source = sources.get(sourceOf(part)!)
    // A start deletes the parts of a deleted source.
    if (source === undefined) continue
    const { messages, bytes } = volumeOf(part)
    source.messages += messages
    source.bytes += bytes
  }
  return listed
}

/** The client id of the session with the definition; see `sourcePrefix`. */
function sourceOf({ head: { clientId } }: OfflineSession): string | undefined {
  return clientId.startsWith(sourcePrefix) ? clientId.split('/', 3).join('/') : undefined
}

/** A segment is stored as one message, with a summary of those that it contains. */
function volumeOf({ head, queue }: OfflineSession): FigureVolume {
  if (queue.messages === 0 || head.clientId.endsWith('/tail')) return queue
  const { messages, bytes } = JSON.parse(head.username!) as FigureVolume
  return { messages, bytes: bytes + messages * overheadBytes }
}
