import type { Log } from '../../base/host.ts'
import { LogThrottle } from '../../base/util/log-throttle.ts'
import { type Broker, closedError } from '../../broker/broker.ts'
import { sourceOf, type SubscribeOptions } from './source.ts'
import { type MessageListener, Subscription } from './subscription.ts'

const tickMs = 400
/** How long a drain of the node waits for the listeners. */
const drainGraceMs = 5000

/** The subscriptions of the host program. */
export class ProgramSubscriptions {
  readonly #broker: Broker
  readonly #log: Pick<Log, 'warn' | 'error'>
  readonly #throttle: LogThrottle
  /** Each says whether it reads a queue or stream, which keeps the messages that wait. */
  readonly #all = new Map<Subscription, boolean>()
  readonly #stopTicking: () => void
  /** Set when the broker closes or is drained. */
  #whenEmpty: (() => void) | undefined = undefined
  #finished: Promise<void> | undefined = undefined

  /** @param log gets the errors of listeners, and the interruptions */
  constructor(broker: Broker, log: Pick<Log, 'warn' | 'error'>) {
    const { clock } = broker.parts
    this.#broker = broker
    this.#log = log
    this.#throttle = new LogThrottle(clock)
    this.#stopTicking = clock.every(tickMs, () => {
      for (const subscription of this.#all.keys()) subscription.tick(clock.now())
    })
    broker.parts.cluster.onDrain({
      left: () => this.#all.size,
      // The subscriptions end last, so that they receive what the departing clients still publish.
      handOver: () => {
        if (broker.sessions.online <= this.online) void this.finish(drainGraceMs)
      },
      describe: () => ['subscriptions of the application that embeds the broker'],
    })
  }

  /** How many of them the broker counts as connected clients. */
  get online(): number {
    return [...this.#all.keys()].filter(({ isOnline }) => isOnline).length
  }

  add(filter: string, listener: MessageListener, options: SubscribeOptions = {}): Promise<() => void> {
    return new Promise((resolve, reject) => {
      if (typeof listener !== 'function') throw new TypeError('listener: must be a function')
      if (this.#whenEmpty) throw closedError()
      const source = sourceOf(filter, options, this.#broker.tenants)
      let wasOpen = false
      const subscription: Subscription = new Subscription(this.#broker, source, listener, {
        opened: (refusal) => {
          if (refusal === undefined) {
            wasOpen = true
            resolve(() => subscription.stop(false))
          } else if (wasOpen)
            this.#write('warn', { filter, why: refusal.message }, 'a subscription cannot be renewed yet')
          else {
            reject(refusal)
            subscription.abort()
          }
        },
        interrupted: () => this.#write('warn', { filter }, 'a subscription was disconnected, and will be renewed'),
        failed: (err, topic) => this.#write('error', { filter, topic, err }, 'a subscription listener failed'),
        ended: () => {
          if (!wasOpen) reject(closedError())
          this.#all.delete(subscription)
          if (this.#all.size === 0) this.#whenEmpty?.()
        },
      })
      this.#all.set(subscription, source.userProperties !== undefined)
    })
  }

  #write(
    level: 'warn' | 'error',
    fields: { readonly filter: string } & Record<string, unknown>,
    message: string,
  ): void {
    this.#throttle.log(`${message} ${fields.filter}`, (more) => this.#log[level]({ ...fields, ...more }, message))
  }

  /** Gives the listeners time for their running jobs, and for the messages that only their sessions have. */
  finish(graceMs: number): Promise<void> {
    return (this.#finished ??= this.#finish(graceMs))
  }

  async #finish(graceMs: number): Promise<void> {
    const { clock } = this.#broker.parts
    let stopTimer = (): void => {}
    await new Promise<void>((resolve) => {
      this.#whenEmpty = resolve
      if (this.#all.size === 0) return resolve()
      stopTimer = clock.every(graceMs, resolve)
      for (const [subscription, isKept] of this.#all) subscription.stop(!isKept)
    })
    stopTimer()
    this.abort()
  }

  abort(): void {
    this.#whenEmpty ??= (): void => {}
    this.#stopTicking()
    for (const subscription of this.#all.keys()) subscription.abort()
  }
}
