import { AdminProblem } from '../../admin/api/admin-problem.ts'
import type { ErrorCode } from '../../admin/api/error-codes.ts'
import { answerOf, type FetchRequest, fetchRequestOf } from '../../admin/api/fetch.ts'
import { paths } from '../../admin/api/paths.ts'
import { parseAmount } from '../../admin/api/units.ts'
import { backOff } from '../../base/util/back-off.ts'
import { pause, TaskSlots, withTimeLimit } from './waiting.ts'

export interface HttpSettings {
  /** Without a slash at its end. */
  readonly url: string
  readonly token: string
  readonly connections: number
  readonly retries: number
  readonly timeoutMs: number
}

/** Requests that wait for devices have their own slots, so that they delay no others. A node serves 1,000 of them. */
const maxWaits = 200
/** The calls that find no free slot for waiting poll through these, which also keeps them from delaying other requests. */
const maxPolls = 8
/** `fetch` gives up after 300 s, which is also the broker's limit for `wait`. */
const maxWaitSeconds = 290

/** The request had no effect, and may succeed later. */
const rejectedForNow: readonly ErrorCode[] = ['overloaded', 'too-many-waits', 'stopping', 'not-accepted']
/** They only read, although their method is POST. */
const readPaths = [paths.sessions.show.path, paths.sessionQueue.show.path]
const gatewayErrors = [502, 503, 504]
/** System calls that fail before a request is sent. */
const beforeRequest = ['connect', 'getaddrinfo']

/** A request without a response from godwit. */
class Interruption extends Error {
  constructor(
    message: string,
    readonly mayHaveArrived: boolean,
    readonly isLate = false,
  ) {
    super(message)
  }
}

/** Sends requests to one broker, and repeats those that cannot take effect twice. */
export class HttpCalls {
  readonly #settings: HttpSettings
  readonly #slots: TaskSlots
  readonly #waitSlots = new TaskSlots(maxWaits)
  readonly #pollSlots = new TaskSlots(maxPolls)

  constructor(settings: HttpSettings) {
    this.#settings = settings
    this.#slots = new TaskSlots(settings.connections)
  }

  /** @param canPoll see `ApiOf` @throws AdminProblem, or the reason of `signal` */
  async call(
    method: string,
    target: string,
    body: object | undefined,
    signal: AbortSignal | undefined,
    canPoll = false,
  ): Promise<unknown> {
    const path = target.split('?', 1)[0]!
    const { wait = 0, idempotencyKey }: SendFields = (path === paths.commands.send.path && body) || {}
    const seconds = typeof wait === 'string' ? parseAmount(wait, 'seconds') : wait
    // The broker rejects an invalid `wait`.
    const waitSeconds = seconds > 0 && seconds <= 300 ? Math.min(seconds, maxWaitSeconds) : 0
    const request = fetchRequestOf(method, target, waitSeconds > 0 ? { ...body, wait: waitSeconds } : body)
    const slots = waitSeconds > 0 ? this.#waitSlots : canPoll ? this.#pollSlots : this.#slots
    if (canPoll && waitSeconds > 0 && slots.isFull)
      throw new AdminProblem(429, 'too-many-waits', `${maxWaits} requests of this client are already waiting`)
    const onlyReads = method === 'GET' || readPaths.includes(path)
    const isRepeatable = onlyReads || idempotencyKey !== undefined
    let lost: Interruption | undefined
    for (let retries = 0; ; retries++)
      try {
        return await slots.run(signal, () => this.#send(request, waitSeconds, signal))
      } catch (error) {
        signal?.throwIfAborted()
        if (error instanceof Interruption && error.mayHaveArrived && !onlyReads) lost = error
        const isTemporary = allowsRetry(error, isRepeatable)
        if (isTemporary && !canPoll && retries < this.#settings.retries) await pause(delayMs(error, retries), signal)
        // A later attempt that had no effect says nothing about the one whose response was lost.
        else throw this.#problemOf(isTemporary ? (lost ?? error) : error, lost !== undefined)
      }
  }

  #send({ target, ...request }: FetchRequest, waitSeconds: number, given: AbortSignal | undefined): Promise<unknown> {
    const { url, token, timeoutMs } = this.#settings
    const headers = { ...request.headers, authorization: `Bearer ${token}` }
    return withTimeLimit(timeoutMs + waitSeconds * 1000, given, async (signal) => {
      try {
        // A redirect would turn a POST into a GET.
        return await answerOf(await fetch(url + target, { ...request, headers, signal, redirect: 'manual' }))
      } catch (error) {
        if (!(error instanceof AdminProblem)) throw interruptionOf(error as Error, signal.aborted)
        if (error.code !== 'bad-response' || !gatewayErrors.includes(error.status)) throw error
        throw new Interruption(`a proxy responded with status ${error.status}`, true)
      }
    })
  }

  #problemOf(error: unknown, mayHaveEffect: boolean): unknown {
    if (!(error instanceof Interruption)) return error
    const detail = `${this.#settings.url}: ${error.message}`
    return mayHaveEffect
      ? new AdminProblem(504, 'outcome-unknown', `${detail}; the request may have taken effect`)
      : new AdminProblem(503, 'unreachable', detail)
  }
}

/** Whether a request has failed only because the broker is down or busy. */
export function isOutage(error: unknown): boolean {
  return error instanceof AdminProblem && [...rejectedForNow, 'unreachable', 'outcome-unknown'].includes(error.code)
}

interface SendFields {
  readonly wait?: number | string
  readonly idempotencyKey?: string
}

function allowsRetry(error: unknown, isRepeatable: boolean): boolean {
  if (error instanceof Interruption) return !error.isLate && (isRepeatable || !error.mayHaveArrived)
  if (!(error instanceof AdminProblem)) return false
  return rejectedForNow.includes(error.code) || (isRepeatable && error.code === 'no-answer')
}

/** The random part spreads the retries of requests that have failed together. */
function delayMs(error: unknown, retries: number): number {
  const asked = error instanceof AdminProblem ? Number(error.headers['retry-after']) * 1000 : 0
  return Math.max(asked || 0, backOff(100, 5000, retries)) * (1 + Math.random() / 2)
}

function interruptionOf(error: Error, isLate: boolean): Interruption {
  const cause = error.cause instanceof Error ? error.cause : error
  // A host name with several addresses has an error for each.
  const causes = (cause instanceof AggregateError ? cause.errors : [cause]) as NodeJS.ErrnoException[]
  const wasNotSent = causes.every(
    ({ syscall = '', code = '' }) =>
      beforeRequest.includes(syscall) || /CONNECT_TIMEOUT|CERT|VERIFY|WRONG_VERSION/.test(code),
  )
  return new Interruption(causes.map(({ message }) => message).join(', '), !wasNotSent, isLate)
}
