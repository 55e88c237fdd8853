import { z } from 'zod'
import { Slices } from '../../base/util/steps.ts'
import { type Accepted, type AcceptOptions, publication, type Published, type RefusedMessage } from '../api/messages.ts'
import type { Message } from '../../base/message/message.ts'
import { Reason, MqttError } from '../../base/message/reason.ts'
import { type Lsn, type Store, takesDeletions, whyFull } from '../../store/port.ts'
import { messagesWithin, type TokenBounds } from '../callers/bounds.ts'
import { passingMessage, requestTopic } from './messages.ts'
import { AdminProblem, checkedBy, malformed } from '../http/problem.ts'
import { untilStored } from '../full-disk.ts'
import type { AdminServices } from '../services.ts'

type StoreAndClock = Pick<AdminServices, 'store' | 'clock'>
export type PublishServices = Pick<
  AdminServices,
  'clock' | 'limits' | 'topics' | 'store' | 'retained' | 'admission' | 'publishing'
>

/** A request can have 1,000 messages, and the generated parser allocates far less for each. */
const compiledPublication = z.compile(publication)

/** Publishes in order, without the permissions and rates of clients. Resolves when they are on disk. */
export async function publishAll(
  services: PublishServices & Pick<AdminServices, 'ledger'>,
  messages: readonly unknown[],
  options: AcceptOptions,
): Promise<Published> {
  const { ledger } = services
  const noRecipient: number[] = []
  const answer = await acceptAll(services, messages, options, {
    read: (one) => readMessage(services, one),
    accept(message, index) {
      const { matched, unmatched } = ledger
      const lsn = publishMessage(services, message)
      // A delayed message is not routed yet, so it changes neither count. A retained one waits for later subscribers.
      if (ledger.unmatched > unmatched && ledger.matched === matched && !message.retain) noRecipient.push(index)
      return lsn
    },
    pause: (message) => services.publishing.laggingLogs.pause(message),
  })
  return noRecipient.length > 0 ? { ...answer, noRecipient } : answer
}

/** For a token with the scope `publish`, which must not learn who subscribes. */
export async function publishWithin(
  services: Parameters<typeof publishAll>[0],
  bounds: TokenBounds,
  { messages, ...options }: AcceptOptions & { readonly messages: readonly unknown[] },
): Promise<Accepted> {
  const { noRecipient: _, ...answer } = await publishAll(services, messagesWithin(bounds, messages), options)
  return answer
}

/**
 * Publishes a message.
 * @returns for `untilDurable`
 * @throws AdminProblem when the disk or a queue is full, or a limit of retained messages is reached
 */
export function publishMessage(services: PublishServices, message: Message): Lsn {
  const { store, retained } = services
  if (store.full) throw storeFull(store)
  const refusal = message.retain && message.payloadLength > 0 ? retained.refusal(message) : undefined
  if (refusal) throw new AdminProblem(409, 'retained-full', `limits.${refusal.limit} has been reached`)
  const result = services.publishing.submit('admin', message)
  if (!(result instanceof MqttError)) return result
  if (result.reason === Reason.quotaExceeded) throw new AdminProblem(409, 'full', result.message)
  throw malformed(`topic: ${result.message}`)
}

/** Deletes a retained message. @returns for `untilDurable` @throws AdminProblem when the disk is full */
export function clearRetained(services: Pick<AdminServices, 'store' | 'topics' | 'clearRetained'>, name: string): Lsn {
  const { store, topics } = services
  if (!takesDeletions(store)) throw storeFull(store)
  return services.clearRetained(topics.named(name))
}

function readMessage(services: PublishServices, value: unknown): Message | undefined {
  const sent = checkedBy(compiledPublication, value)
  return passingMessage(services, requestTopic(services, sent.topic, sent.tenant, 'admin'), sent.retain, sent)
}

export function storeFull(store: Store): AdminProblem {
  return new AdminProblem(503, store.replica?.refuses ? 'replica-unreachable' : 'disk-full', whyFull(store))
}

/** What happens to the messages of a request. Both functions throw an AdminProblem to refuse a message. */
interface Acceptance<T> {
  /** Undefined: the message has expired. */
  readonly read: (value: unknown) => T | undefined
  /** @param index position in the request @returns the lsn that must be durable; 0: none */
  readonly accept: (message: T, index: number) => Lsn
  /** What the request must wait for after this message. */
  readonly pause?: (message: T) => Promise<void> | undefined
}

/**
 * Reads all messages of a request, and then accepts them in their order. Serves other clients in between, and resolves
 * when the messages are on disk.
 * @throws AdminProblem if a message is invalid, unless an option asks for a list of such messages
 */
export async function acceptAll<T>(
  services: StoreAndClock,
  values: readonly unknown[],
  { dryRun, skipInvalid }: AcceptOptions,
  { read, accept, pause }: Acceptance<T>,
): Promise<Accepted> {
  const slices = new Slices(services.clock)
  const refused: RefusedMessage[] = []
  const valid: { readonly index: number; readonly message: T }[] = []
  let expired = 0
  for (const [index, value] of values.entries()) {
    try {
      const message = read(value)
      if (message === undefined) expired++
      else valid.push({ index, message })
    } catch (error) {
      refused.push({ index, reason: reasonOf(error) })
    }
    if (slices.isOver()) await slices.next()
  }
  if (dryRun) return { accepted: 0, expired, refused }
  if (refused.length > 0 && !skipInvalid) throw noneAccepted({ accepted: 0, expired, refused })
  let accepted = 0
  let stopped: RefusedMessage | undefined
  let last: Lsn = 0
  for (const { index, message } of valid) {
    try {
      last = Math.max(last, accept(message, index))
      accepted++
    } catch (error) {
      stopped = { index, reason: reasonOf(error) }
      break
    }
    const paused = pause?.(message)
    if (paused !== undefined) await paused
    if (slices.isOver()) await slices.next()
  }
  await untilDurable(services, last)
  return stopped ? { accepted, expired, refused, stopped } : { accepted, expired, refused }
}

/**
 * The `supplement` of a route that accepts messages. It runs on the node that got the request, so it also covers a node of 0.9.0.
 * @throws AdminProblem with the fields of the answer, if a message did not fit
 */
export async function unlessStopped(pending: Promise<Accepted>): Promise<Accepted> {
  const answer = await pending
  const { accepted, stopped } = answer
  if (stopped === undefined) return answer
  const { index, reason } = stopped
  if (accepted === 0) throw new AdminProblem(503, 'not-accepted', `no message was accepted: ${reason}`, {}, answer)
  const detail = `messages.${index}: ${reason}; the earlier messages were accepted, so repeat the request only from this one`
  throw new AdminProblem(409, 'partly-accepted', detail, {}, answer)
}

/** The problem includes the fields of the answer, so that `refused` lists each invalid message. */
function noneAccepted(answer: Accepted): AdminProblem {
  const { index, reason } = answer.refused[0]!
  return new AdminProblem(400, 'malformed', `no message was accepted: messages.${index}: ${reason}`, {}, answer)
}

/** `whenDurable` of the store or the `AckGate` as a promise. @param lsn 0: nothing was written */
export function untilDurable(
  services: StoreAndClock,
  lsn: Lsn,
  log: Pick<Store, 'whenDurable'> = services.store,
): Promise<void> {
  return untilStored(services, (done) => log.whenDurable(lsn, done))
}

/** The text of a problem; any other error is a bug, and thrown again. */
function reasonOf(error: unknown): string {
  if (error instanceof AdminProblem) return error.message
  throw error
}
