import type { readStats } from './stats.ts'

/** Values for the `$SYS` topics. */
export type SysStats = Readonly<ReturnType<typeof readStats> & { uptimeSeconds: number; logInsDenied: number }>

const prefix = '$SYS/broker/'

type SysRow = readonly [topic: string, value: (stats: SysStats) => string | number]

// The names of Mosquitto, so that existing dashboards and monitors work unchanged.
const rows: readonly SysRow[] = [
  ['version', (f) => `godwit version ${f.version}`],
  ['uptime', (f) => `${Math.floor(f.uptimeSeconds)} seconds`],
  ['clients/total', (f) => f.clientsTotal],
  ['clients/connected', (f) => f.clientsConnected],
  ['clients/active', (f) => f.clientsConnected],
  ['clients/disconnected', (f) => f.clientsDisconnected],
  ['clients/inactive', (f) => f.clientsDisconnected],
  ['clients/maximum', (f) => f.clientsMaximum],
  ['clients/expired', (f) => f.clientsExpired],
  ['messages/received', (f) => f.messagesReceived],
  ['messages/sent', (f) => f.messagesSent],
  ['messages/stored', (f) => f.storedMessages],
  ['store/messages/count', (f) => f.storedMessages],
  ['store/messages/bytes', (f) => f.storedBytes],
  ['publish/messages/received', (f) => f.publishReceived],
  ['publish/messages/sent', (f) => f.publishSent],
  ['publish/messages/dropped', (f) => f.publishDropped],
  ['bytes/received', (f) => f.bytesReceived],
  ['bytes/sent', (f) => f.bytesSent],
  ['retained messages/count', (f) => f.retainedMessages],
  ['subscriptions/count', (f) => f.subscriptions],
  ['heap/current', (f) => f.heapBytes],
  // Only godwit has the following.
  ['clients/taken over', (f) => f.clientsTakenOver],
  ['publish/slowed', (f) => f.publishSlowed],
  ['publish/messages/over rate', (f) => f.publishOverRate],
  ['memory/step', (f) => f.memoryStep],
  ['memory/clients refused', (f) => f.memoryRefused],
  ['memory/clients disconnected', (f) => f.memoryDisconnected],
  ['connections/refused', (f) => f.connectionsRefused],
  ['log-ins/denied', (f) => f.logInsDenied],
  ['memory/queued', (f) => f.held.queuedBytes],
  ['memory/retained', (f) => f.held.retainedBytes],
  ['memory/unsent', (f) => f.held.unsentBytes],
  ['memory/unread', (f) => f.held.unreadBytes],
  ['memory/sessions', (f) => f.held.sessionBytes],
]

// Load averages: exponentially weighted rates per minute over 1, 5 and 15 minutes, as in Mosquitto.
const loads: readonly SysRow[] = [
  ['load/messages/received', (f) => f.messagesReceived],
  ['load/messages/sent', (f) => f.messagesSent],
  ['load/publish/received', (f) => f.publishReceived],
  ['load/publish/sent', (f) => f.publishSent],
  ['load/publish/dropped', (f) => f.publishDropped],
  ['load/bytes/received', (f) => f.bytesReceived],
  ['load/bytes/sent', (f) => f.bytesSent],
]
const windows: readonly (readonly [name: string, minutes: number])[] = [
  ['1min', 1],
  ['5min', 5],
  ['15min', 15],
]

/** Publishes the `$SYS/broker/…` topics whose values have changed. */
export class SysTopics {
  readonly #publish: (topic: string, payload: string) => void
  readonly #published = new Map<string, string>()
  readonly #averages = new Map<string, number>()
  readonly #totals = new Map<string, number>()
  #lastSeconds: number | undefined = undefined

  constructor(publish: (topic: string, payload: string) => void) {
    this.#publish = publish
  }

  publish(stats: SysStats): void {
    for (const [topic, value] of rows) this.#publishChanged(topic, String(value(stats)))
    const seconds = this.#lastSeconds === undefined ? 0 : stats.uptimeSeconds - this.#lastSeconds
    this.#lastSeconds = stats.uptimeSeconds
    for (const [topic, value] of loads) {
      const total = Number(value(stats))
      const perMinute = seconds > 0 ? ((total - (this.#totals.get(topic) ?? 0)) * 60) / seconds : 0
      this.#totals.set(topic, total)
      for (const [name, minutes] of windows) {
        const key = `${topic}/${name}`
        const decay = Math.exp(-seconds / (60 * minutes))
        const average = perMinute + decay * ((this.#averages.get(key) ?? 0) - perMinute)
        this.#averages.set(key, average)
        this.#publishChanged(key, average.toFixed(2))
      }
    }
  }

  /** The retained message of this topic was deleted, so it is published again even if its value stays the same. */
  forget(name: string): void {
    if (name.startsWith(prefix)) this.#published.delete(name.slice(prefix.length))
  }

  #publishChanged(topic: string, payload: string): void {
    if (this.#published.get(topic) === payload) return
    this.#published.set(topic, payload)
    this.#publish(prefix + topic, payload)
  }
}
