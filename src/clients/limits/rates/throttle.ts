import { type MessageRate, type MessageRateLimits, MessageRates } from './message-rates.ts'
import type { Allowance } from '../../../base/message/allowance.ts'
import type { Message } from '../../../base/message/message.ts'
import type { Timed, Timer, TimingWheel } from '../../../sessions/wheel.ts'
import { checkClient, type Client } from '../../connections/client.ts'
import type { MemoryParts } from '../memory.ts'
import type { Tenants } from '../tenants.ts'

/** Rate limits for messages and bytes that clients send. */
export interface Rates extends MessageRateLimits {
  /** `slow`: a client above its rate is held until it is within its rate again. `refuse`: its messages are refused. */
  readonly over: 'slow' | 'refuse'
}

export const noRates: Rates = { client: {}, user: {}, over: 'slow' }

interface ThrottleParts extends Pick<MemoryParts, 'ledger' | 'events' | 'log' | 'now'> {
  readonly wheel: TimingWheel
  readonly tenants: Tenants
}

/** Gives each client its allowance. Without limits there is none, so that a PUBLISH only checks one field. */
export class Throttle {
  readonly #parts: ThrottleParts
  #rates: Rates
  #accounts: MessageRates

  constructor(rates: Rates, parts: ThrottleParts) {
    this.#parts = parts
    this.#rates = rates
    this.#accounts = new MessageRates(rates)
  }

  get rates(): Rates {
    return this.#rates
  }

  /** A client gets its session. */
  begin(client: Client): void {
    if (client.listener.isProgram) return
    const { username, clientId, topicPrefix } = client
    const { tenants, now } = this.#parts
    const tenant = topicPrefix && { name: topicPrefix.tenant, rates: tenants.rates(topicPrefix.tenant) }
    const rate = this.#accounts.open(username, clientId, now(), tenant)
    client.allowance = rate && new ClientRate(client, rate, this.#rates.over, this.#parts)
  }

  /** Applies new rates to all connected clients, which begin without debt. @param tenantRatesChanged rates of tenants differ */
  reload(rates: Rates, tenantRatesChanged: boolean, clients: Iterable<Client>): void {
    if (!tenantRatesChanged && JSON.stringify(rates) === JSON.stringify(this.#rates)) return
    this.#rates = rates
    this.#accounts = new MessageRates(rates)
    for (const client of clients) {
      const { allowance } = client
      checkClient(client, () => this.begin(client))
      allowance?.end()
    }
  }
}

/** How often a held client is checked for a closed socket. */
const checkMs = 1000

/**
 * Before a takeover, the old connection is read for `ms`, and until it is `debtMs` ahead of its rate. The debt outlasts the
 * connection, so reconnecting gains nothing. It must stay small, because other clients of the user or tenant may share it.
 */
const beforeTakeover = { ms: 1000, debtMs: 5000 }

/**
 * The token bucket of one client.
 *
 *   slow:    PUBLISH ─▶ accepted ─▶ below zero? hold the client until the bucket has refilled
 *   refuse:  PUBLISH ─▶ accepted if there are enough tokens, else refused
 *   both:    SUBSCRIBE, UNSUBSCRIBE ─▶ as `slow`; each filter counts as a message
 */
class ClientRate implements Allowance, Timed {
  dueMs = Infinity
  tick = -1
  readonly #client: Client
  readonly #rate: MessageRate
  readonly #slows: boolean
  readonly #parts: ThrottleParts
  #held = false
  /** Set by `finish`. It lets the next connection continue. */
  #takeover: Timer | undefined = undefined
  /** Times that the client was held, and refused messages. */
  #slowed = 0
  #refused = 0

  constructor(client: Client, rate: MessageRate, over: Rates['over'], parts: ThrottleParts) {
    this.#client = client
    this.#rate = rate
    this.#slows = over === 'slow'
    this.#parts = parts
  }

  admits(message: Message): boolean {
    if (this.#slows) {
      this.#spend(1, message.contentBytes)
      return true
    }
    const { now, ledger } = this.#parts
    if (this.#rate.take(message.contentBytes, now())) return true
    this.#warn('the excess is rejected')
    this.#refused++
    ledger.overRate++
    return false
  }

  /** Always slows: UNSUBACK has no reason code for this, and a client may not notice a refused subscription. */
  charge(filters: readonly string[]): void {
    this.#spend(
      filters.length,
      filters.reduce((sum, filter) => sum + Buffer.byteLength(filter), 0),
    )
  }

  lend(messages: number, bytes: number): void {
    this.#rate.lend(bytes, messages, this.#client.session!.owner, this.#parts.now())
    if (this.hasLoan()) this.#countSlowed()
  }

  hasLoan(): boolean {
    return this.#rate.hasLoan(this.#client.session!.owner, this.#parts.now())
  }

  due(nowMs: number): void {
    if (!this.#held) return
    const waitMs = this.#client.ended ? 0 : this.#rate.waitMs(nowMs)
    if (waitMs > 0) return this.#wait(nowMs, waitMs)
    this.#release()
  }

  get canFinish(): boolean {
    // Not only while it is held: a socket that has just been resumed has unread data too.
    return this.#slowed > 0 && this.#takeover === undefined
  }

  finish(then: () => void): void {
    const { wheel, now } = this.#parts
    this.#takeover = wheel.at(now() + beforeTakeover.ms, () => {
      this.#takeover = undefined
      then()
    })
    if (this.#held) this.#release()
  }

  end(): void {
    const { wheel, now } = this.#parts
    this.#rate.release()
    wheel.cancel(this)
    // Not at once, because the closing connection still has its session.
    if (this.#takeover) wheel.schedule(this.#takeover, now())
    if (this.#slowed + this.#refused > 0)
      this.#parts.log.info(
        { client: this.#client.clientId, slowed: this.#slowed, refused: this.#refused },
        'exceeded its rate limit',
      )
    if (this.#held) this.#release()
  }

  #release(): void {
    this.#held = false
    this.#client.release()
  }

  /** Takes tokens, and holds the client while the bucket is below zero. */
  #spend(messages: number, bytes: number): void {
    const nowMs = this.#parts.now()
    const waitMs = this.#rate.spend(bytes, nowMs, messages)
    // After a disconnect only a few packets remain to be handled, so they are not delayed.
    if (waitMs <= 0 || this.#held || this.#client.ended) return
    if (this.#takeover === undefined || waitMs > beforeTakeover.debtMs) this.#hold(nowMs, waitMs)
  }

  #countSlowed(): void {
    this.#warn('backpressure is applied until it is within the limit')
    this.#slowed++
    this.#parts.ledger.slowed++
  }

  #hold(nowMs: number, waitMs: number): void {
    this.#countSlowed()
    this.#held = true
    this.#client.hold()
    this.#wait(nowMs, waitMs)
  }

  #wait(nowMs: number, waitMs: number): void {
    this.#parts.wheel.schedule(this, nowMs + Math.min(waitMs, checkMs))
  }

  /** Only the first time for each connection. */
  #warn(what: string): void {
    if (this.#slowed + this.#refused > 0) return
    const { clientId, remote } = this.#client
    this.#parts.events.limitReached('rates', clientId)
    this.#parts.log.warn({ client: clientId, remote }, `client exceeds its rate limit: ${what}`)
  }
}
