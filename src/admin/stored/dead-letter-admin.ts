import { definedOnly } from '../../base/util/defined-only.ts'
import type { DeadLetter } from '../../destinations/letter-message.ts'
import type { ApiCall } from '../api/index.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import type {
  Affected,
  DeadLetterItem,
  LetterFilters,
  LetterSelection,
  LetterTotals,
  ReplayedLetters,
} from '../api/stored-messages.ts'
import type { DeadLetters } from '../../destinations/dead-letters.ts'
import { seenValue } from '../../clients/monitoring/topic-values.ts'
import { AnswerDecoder } from '../topics/decoded.ts'
import { contentOf } from '../messages/messages.ts'
import { selectPage, pageSteps, textBytes } from '../pages.ts'
import { AdminProblem, missing } from '../http/problem.ts'
import { whyFull } from '../../store/port.ts'
import { untilDurable } from '../messages/publishing.ts'
import { matchesFilters, searchedLetters, searchPart } from './letter-search.ts'
import { type FullLetter, isOfDenied, isUnpublished, recipientOf, resend } from '../api/resend.ts'
import { removeSelected, selected, type StoredSelector } from './selection.ts'
import type { MessageFilters } from '../api/search.ts'
import { MessageTest } from './message-test.ts'
import { noOrigin, sparkplugPart, withAmqp } from '../../base/message/origin.ts'
import { sourceOfRecipient } from '../../destinations/letter-counts.ts'
import { outputOfAddress } from '../../destinations/address.ts'
import { keyFunction } from '../../destinations/message-key.ts'
import { recordKeyOf } from '../../payloads/formats/kafka-record.ts'
import { inSlices, type WaitingSteps } from '../../base/util/steps.ts'
import type { AdminServices } from '../services.ts'

/** Letters that are sent together, so that they share a sync of the disk. */
const batchLetters = 64
const batchBytes = 1024 * 1024
/** A larger payload is shown without decoding. */
const decodedBytes = 1024 * 1024

export type DeadLetterServices = Pick<AdminServices, 'deadLetters' | 'clock' | 'store' | 'formats' | 'publishing'>

/** Shows, replays and removes the dead letters of this node. */
export class DeadLetterAdmin {
  readonly #services: DeadLetterServices
  readonly #letters: DeadLetters
  readonly #node: string
  /** Letters that are being sent. A second request must not send them too. */
  readonly #sending = new Set<number>()

  constructor(services: DeadLetterServices, node: string) {
    this.#services = services
    this.#letters = services.deadLetters
    this.#node = node
  }

  async list(request: PageRequest & LetterFilters & MessageFilters): Promise<Page<DeadLetterItem>> {
    const { limit: _, cursor, ...filters } = request
    // All letters are kept for the same time, so their expiry tells their order.
    const value = (id: number): number => this.#letters.expiryOf(id)
    const tie = (id: number): string => `${String(id).padStart(16, '0')} ${this.#node}`
    const order = { value, id: tie, descending: true }
    if (Object.values(filters).every((filter) => filter === undefined))
      return selectPage(this.#letters.numbers(), request, order, (id) => this.#item(id))
    const { clock, formats } = this.#services
    const test = new MessageTest(filters, formats)
    const where =
      cursor && ((id: number) => (value(id) === cursor[0] ? tie(id) < cursor[1] : value(id) < Number(cursor[0])))
    const part = await inSlices(
      pageSteps(this.#letters.numbers(), { limit: searchedLetters, cursor }, { ...order, where }, (id) => id),
      clock,
    )
    const examine = (id: number) => {
      const letter = this.#letters.letter(id)
      // A test of its age reads from the store again.
      if (filters.where !== undefined) letter?.message.keep()
      const item = this.#item(id, letter)
      return [item, letter !== undefined && this.#matches(item, filters) && this.#passes(test, id, letter)] as const
    }
    return searchPart(part, searchedLetters, request, examine, clock, test.untested)
  }

  #passes(test: MessageTest, id: number, letter: DeadLetter): boolean | WaitingSteps<boolean> {
    const { message, publisher, birthNote, amqpProperties, arrival, at } = letter
    const origin = { ...noOrigin, ...publisher, sparkplug: sparkplugPart(birthNote) }
    message.origin = amqpProperties === undefined ? origin : withAmqp(origin, { properties: amqpProperties })
    return test.matches({ message, offset: id, atMs: arrival?.atMs ?? Date.parse(at) }, () => this.#keyOf(letter))
  }

  /** Undefined: this node no longer has the definition of its queue or stream. */
  #keyOf({ message, client, isOfSource }: DeadLetter): string | undefined {
    const source = sourceOfRecipient(client)
    const key = isOfSource && outputOfAddress(source) === undefined ? this.#letters.keyOfDestination(source) : 'topic'
    return key === undefined ? recordKeyOf(message) : keyFunction(key)(message)
  }

  totals(): LetterTotals {
    return { waiting: this.#letters.waiting(), sources: this.#letters.counts().bySource() }
  }

  /** Also decodes the payload, if its topic has a format. @throws AdminProblem */
  async show(id: number): Promise<FullLetter> {
    const { formats, clock } = this.#services
    const letter = this.#letters.letter(id)
    if (!letter) throw missing('message', String(id))
    // Both copy the payload, which is valid only until the next read.
    const full = this.#full(id, letter)
    const value = {
      ...seenValue(letter.message, 0, decodedBytes),
      retain: letter.arrival?.retain ?? false,
      birthNote: letter.birthNote,
    }
    const steps = new AnswerDecoder(formats).fields(letter.message.topic.name, value)
    const { format, decoded, decodeError } = await inSlices(steps, clock)
    return { ...full, ...definedOnly({ format, decoded, decodeError }) }
  }

  #full(id: number, letter: DeadLetter): FullLetter {
    const { arrival, birthNote } = letter
    const amqp = letter.amqpProperties && { amqpProperties: Buffer.from(letter.amqpProperties).toString('base64') }
    const named = arrival && birthNote !== undefined && { arrival: { ...arrival, birthNote } }
    return { ...this.#item(id, letter), ...contentOf(letter.message), ...named, ...amqp } as FullLetter
  }

  removeAll(selection: LetterSelection): Promise<Affected> {
    return removeSelected(this.#services, this.#letters, this.#selector(selection), selection.dryRun)
  }

  /** Publishes the message in the letter of a delayed or denied message, and removes the letter. @throws AdminProblem */
  async publish(id: number): Promise<{ id: number }> {
    const letter = this.#sending.has(id) ? undefined : this.#letters.letter(id)
    if (!letter) throw missing('message', String(id))
    if (!isUnpublished(letter))
      throw new AdminProblem(409, 'not-allowed', `message ${id} was not a delayed or denied message`)
    const problem = await this.#publish(id, isOfDenied(letter))
    if (problem !== undefined) throw new AdminProblem(409, 'not-published', problem)
    await untilDurable(this.#services, this.#services.store.sync())
    return { id }
  }

  /** @returns why the letter stays */
  async #publish(id: number, isDenied: boolean): Promise<string | undefined> {
    const { store, publishing } = this.#services
    this.#sending.add(id)
    let why: string | undefined
    if (store.full) why = whyFull(store)
    else if (isDenied) why = await new Promise<string | undefined>((resolve) => publishing.denied.replay(id, resolve))
    else why = publishing.delayed.replay(id)
    this.#sending.delete(id)
    return why && `message ${id} was not published: ${why}`
  }

  /** Sends the oldest first. A letter is removed when its recipient has stored the message, and stays if that fails. */
  async replayAll(selection: LetterSelection, toClient: string | undefined, call: ApiCall): Promise<ReplayedLetters> {
    const { clock, store } = this.#services
    if (selection.dryRun) return { ...(await this.removeAll(selection)), remaining: 0 }
    const replay = new LetterReplay(call, toClient)
    const batch: Promise<void>[] = []
    let [letters, bytes] = [0, 0]
    for await (const id of selected(this.#letters, this.#selector(selection), clock)) {
      if (this.#sending.has(id) || !this.#letters.has(id)) continue
      const stored = this.#letters.letter(id)
      const letter = stored && this.#full(id, stored)
      if (letter === undefined) replay.fail(`message ${id} is damaged`)
      else if (toClient !== undefined || !isUnpublished(letter)) batch.push(this.#send(letter, replay))
      // A hook may answer in any order, so the next letter waits for this one.
      else replay.count(await this.#publish(id, isOfDenied(letter)))
      bytes += textBytes(letter)
      if (++letters < batchLetters && bytes < batchBytes) continue
      await Promise.all(batch.splice(0))
      if (replay.result.messages > 0) await untilDurable(this.#services, store.sync())
      letters = bytes = 0
    }
    await Promise.all(batch)
    if (replay.result.messages > 0) await untilDurable(this.#services, store.sync())
    return replay.result
  }

  async #send(letter: FullLetter, replay: LetterReplay): Promise<void> {
    this.#sending.add(letter.id)
    if (await replay.send(letter)) this.#letters.remove(letter.id)
    this.#sending.delete(letter.id)
  }

  #item(id: number, found = this.#letters.letter(id)): DeadLetterItem {
    const { message, birthNote: _content, amqpProperties: _headers, delayed: _facts, ...letter } = found ?? {}
    return { id, node: this.#node, ...letter, ...(message && { qos: message.qos, bytes: message.payloadLength }) }
  }

  #selector(selection: LetterSelection): StoredSelector {
    return selection.all ? () => true : (id) => this.#matches(this.#item(id), selection)
  }

  #matches(letter: DeadLetterItem, filters: LetterFilters): boolean {
    return matchesFilters(letter, filters, () => this.#letters.ageSeconds(letter.id)!)
  }
}

/** Sends the letters of one request, and counts the results. */
export class LetterReplay {
  readonly result: { messages: number; remaining: number; problem?: string } = { messages: 0, remaining: 0 }
  readonly #call: ApiCall
  readonly #toClient: string | undefined
  /** Recipients that are missing, full or unreachable. Each further attempt could wait for a time limit. */
  readonly #unavailable = new Set<string>()

  constructor(call: ApiCall, toClient: string | undefined) {
    this.#call = call
    this.#toClient = toClient
  }

  /** Never rejects. @returns whether the recipient has the message */
  async send(letter: FullLetter): Promise<boolean> {
    const to = recipientOf(letter, this.#toClient)
    const key = JSON.stringify([letter.tenant, to])
    let problem: string | undefined = 'an earlier message was rejected'
    try {
      if (!this.#unavailable.has(key)) problem = await resend(this.#call, letter, to)
    } catch (error) {
      if (error instanceof AdminProblem && error.status !== 400) this.#unavailable.add(key)
      problem = (error as Error).message
      // It replaces an earlier problem, because the operator must know that another replay can repeat messages.
      if (error instanceof AdminProblem && ['no-answer', 'not-stored'].includes(error.code))
        this.result.problem = `messages for ${to.name} may have been sent, so another replay can repeat them: ${problem}`
    }
    this.count(problem && `message ${letter.id} was not sent to ${to.name}: ${problem}`)
    return problem === undefined
  }

  /** @param problem undefined: the letter was replayed */
  count(problem: string | undefined): void {
    if (problem === undefined) this.result.messages++
    else this.fail(problem)
  }

  fail(problem: string): void {
    this.result.remaining++
    this.result.problem ??= problem
  }
}
