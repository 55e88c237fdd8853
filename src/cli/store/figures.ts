import type { OfflineStore } from '../../store/inspect/offline.ts'
import { sum } from '../text.ts'
import { filesIn, type OpenedData } from './open.ts'
import { listedSessions } from './sessions.ts'

/** Figures of the queues that a start would restore. */
export interface QueueFigures {
  readonly sessions: number
  readonly queued: FigureVolume
  readonly retained: FigureVolume
}

export interface FigureVolume {
  readonly messages: number
  /** Counted as for the limits of queues. */
  readonly bytes: number
}

export function figuresOf(store: OfflineStore): QueueFigures {
  const { retained } = store
  const all = listedSessions(store)
  return {
    sessions: all.length,
    queued: { messages: sum(all, ({ messages }) => messages), bytes: sum(all, ({ bytes }) => bytes) },
    retained: { messages: retained.size, bytes: sum([...retained.values()], ({ bytes }) => bytes) },
  }
}

export function indexFigures({ folder, store }: OpenedData): { bytes: number; entries: number } {
  return { bytes: sum(filesIn(folder, 'index'), ({ bytes }) => bytes), entries: store.indexEntries }
}

/** An ISO time for JSON; null for never or unknown. */
export function timeOf(wallMs: number): string | null {
  // The latest time of a Date.
  return wallMs > 0 && wallMs <= 8.64e15 ? new Date(wallMs).toISOString() : null
}
