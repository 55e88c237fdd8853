import { serial } from '../../base/util/steps.ts'
import { addressKey, hostOf } from '../../clients/connections/address.ts'
import type { Denial, PasswordTurn } from '../../clients/access/identity.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { Applicant } from '../../clients/connections/client.ts'
import type { Bytes } from '../../base/host.ts'
import type { LogInDelays } from './log-in-delays.ts'
import type { PasswordQueue } from './password-queue.ts'

/** The name and password in an HTTP request. */
export interface RequestClaim {
  readonly remote: string
  readonly user: string
  readonly password: Bytes
}

export interface RequestDenial extends Denial {
  /** Earlier attempts have kept the password from being checked. */
  readonly isDelayed?: true
}

/** A waiting request takes one of the connections of the admin listener, which may be only 64. */
export const requestLimits = { delayMs: 5000, ofAddress: 8, total: 24 }

const delayed: RequestDenial = { denied: 'throttled because of earlier attempts', busy: true, isDelayed: true }

/**
 * Passes the log-ins of HTTP requests through the delays and the password queue of the clients. Requests have lines of their own
 * in `LogInDelays`, and all together compute one hash at a time. So guesses over HTTP neither hold a device nor slow down the fleet.
 */
export class RequestLogIns {
  readonly #parts: Pick<BrokerServices, 'clock' | 'wheel'>
  readonly #delays: LogInDelays
  readonly #passwords: PasswordQueue
  /** The address of each log-in that has no answer yet. */
  readonly #open = new Map<RequestClaim, string>()
  readonly #inTurn = serial()

  constructor(parts: Pick<BrokerServices, 'clock' | 'wheel'>, delays: LogInDelays, passwords: PasswordQueue) {
    this.#parts = parts
    this.#delays = delays
    this.#passwords = passwords
  }

  /** @param verify called when the attempt is due, and never rejects. A denial that is not `busy` counts as a guess */
  async check<Accepted extends object>(
    claim: RequestClaim,
    verify: (turn: PasswordTurn) => Promise<Accepted | Denial>,
  ): Promise<Accepted | RequestDenial> {
    const address = addressKey(hostOf(claim.remote))
    const ofAddress = [...this.#open.values()].filter((other) => other === address).length
    if (ofAddress >= requestLimits.ofAddress || this.#open.size >= requestLimits.total) return delayed
    this.#open.set(claim, address)
    try {
      return await this.#attempt(claim, address, verify)
    } finally {
      this.#open.delete(claim)
    }
  }

  #attempt<Accepted extends object>(
    { user, password }: RequestClaim,
    address: string,
    verify: (turn: PasswordTurn) => Promise<Accepted | Denial>,
  ): Promise<Accepted | RequestDenial> {
    const { clock, wheel } = this.#parts
    const delays = this.#delays
    const attempt = delays.attemptOfRequest(address, user, password)
    return new Promise((resolve, reject) => {
      const client = applicant(reject)
      const { pair: group, secret } = attempt
      const turn = this.#passwords.turnOf({ client, address: 'http', group, secret, packetBytes: password.length })
      const giveUp = (): void => {
        timer.discard()
        delays.forget(client)
        resolve(delayed)
      }
      const timer = wheel.at(clock.now() + requestLimits.delayMs, giveUp)
      const check = async (): Promise<void> => {
        timer.discard()
        const result = await verify(this.#oneAtATime(turn))
        if ('denied' in result && !result.busy) return delays.failed(client, () => resolve(result))
        if ('denied' in result) delays.abandoned(client)
        else delays.succeeded(client, false)
        resolve(result)
      }
      delays.begin(client, attempt, () => void check().catch(reject), giveUp)
    })
  }

  #oneAtATime(turn: PasswordTurn): PasswordTurn {
    return {
      mayUseCache: () => turn.mayUseCache(),
      take: (check) => this.#inTurn(() => turn.take(check)),
    }
  }
}

/** A request has no further packets that would have to be held. */
function applicant(fail: (error: Error) => void): Applicant {
  const input = { ended: false, endedWhileHeld: undefined, unreadBytes: 0, hold() {}, release() {} }
  return { state: 'connecting', transport: {}, ...input, fail }
}
