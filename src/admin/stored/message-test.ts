import { decodeContentProperties } from '../../base/message/amqp/content-properties.ts'
import type { Message } from '../../base/message/message.ts'
import { userPropertyOf } from '../../base/message/user-properties.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'
import type { LogEntry } from '../../destinations/log/tail.ts'
import type { OwnKeyOf } from '../../destinations/message-key.ts'
import { judge, type Judgement, judgeInSteps } from '../../outputs/reader/draft.ts'
import { withoutRetain } from '../../outputs/superseded.ts'
import { ExpressionError } from '../../payloads/expressions/cel/library.ts'
import { decodedPayload } from '../../payloads/expressions/decoded-payload.ts'
import { isLarge } from '../../payloads/expressions/jobs.ts'
import { compileExpression, type Expression } from '../../payloads/expressions/expression.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { Formats } from '../../payloads/formats/formats.ts'
import type { SearchReport } from '../api/pages.ts'
import type { MessageFilters } from '../api/search.ts'
import { malformed } from '../http/problem.ts'

const messageIdName = Buffer.from('message-id')
const maxProblemCharacters = 300

/** Applies the filters of one request, and counts the messages of which it cannot tell whether they match. */
export class MessageTest {
  readonly untested: Omit<SearchReport, 'scanned' | 'remaining'> = { unknownPublisher: 0, unreadable: 0 }
  readonly #filters: MessageFilters
  readonly #formats: Formats
  readonly #where: Expression | undefined
  readonly #needsPublisher: boolean

  /** @throws AdminProblem */
  constructor(filters: MessageFilters, formats: Formats) {
    this.#filters = filters
    this.#formats = formats
    this.#where = filters.where === undefined ? undefined : conditionOf(filters.where)
    this.#needsPublisher = (filters.publisher ?? filters.user) !== undefined || this.#where?.usesPublisher === true
  }

  /** Whether `matches` reads the origin of each message. */
  get needsOrigins(): boolean {
    return this.#needsPublisher || this.#filters.messageId !== undefined
  }

  /** Whether it reads the origin of this one, where a format finds the Sparkplug birth and the mark of a deletion. */
  decodes({ topic }: Message): boolean {
    return this.#where !== undefined && this.#formats.ofTopic(topic.name) !== undefined
  }

  /**
   * @param keyOf gives undefined if the key is not known
   * @returns steps for a large payload
   */
  matches({ message, offset, atMs }: LogEntry, keyOf: OwnKeyOf): boolean | WaitingSteps<boolean> {
    const { key, messageId } = this.#filters
    if (messageId !== undefined && !hasId(message, messageId)) return false
    if (key !== undefined && !this.#hasKey(message, key, keyOf(message))) return false
    if (this.#needsPublisher && !this.#hasPublisher(message)) return false
    if (this.#where === undefined) return true
    const record: OutputRecord = {
      // Only the newest messages of a log still have the flag, and a result must not depend on that.
      message: message.retain ? withoutRetain(message) : message,
      offset,
      atMs,
      decoded: decodedPayload(this.#formats, message),
      worker: this.#formats.worker,
      id: () => String(offset),
    }
    if (!isLarge(record)) return this.#isMet(judge(this.#where, record))
    record.message.keep()
    return this.#matchesLarge(this.#where, record)
  }

  *#matchesLarge(where: Expression, record: OutputRecord): WaitingSteps<boolean> {
    return this.#isMet(yield* judgeInSteps(where, record))
  }

  #hasKey({ topic }: Message, wanted: string, key: string | undefined): boolean {
    if (key === undefined) return this.#fail('the queue or stream that defines the key is not on this node')
    // A topic that serves as the key has the prefix of its tenant.
    return key === wanted || (key === topic.name && topic.shown === wanted)
  }

  #hasPublisher({ origin }: Message): boolean {
    const { publisher = origin.client, user = origin.user } = this.#filters
    if (origin.client !== '') return publisher === origin.client && user === origin.user
    this.untested.unknownPublisher++
    return false
  }

  #isMet(judgement: Judgement): boolean {
    if (typeof judgement === 'string') return judgement === 'met'
    // The caller knows the expression, and a long one would leave no room for the reason.
    return this.#fail(judgement.why.replace(`${this.#where!.source}: `, ''))
  }

  #fail(why: string): false {
    this.untested.unreadable++
    this.untested.problem ??= why.slice(0, maxProblemCharacters)
    return false
  }
}

function hasId({ properties, origin: { amqp } }: Message, id: string): boolean {
  if (userPropertyOf(properties, messageIdName) === id) return true
  return amqp?.properties !== undefined && decodeContentProperties(amqp.properties).messageId?.toString() === id
}

function conditionOf(source: string): Expression {
  try {
    const expression = compileExpression(source)
    const { type, usesElement } = expression
    if (usesElement) throw malformed('where: the item and key variables are available only in an output that uses each')
    if (type !== 'bool' && type !== 'dyn')
      throw malformed(`where: must evaluate to true or false, but has type ${type}`)
    return expression
  } catch (error) {
    throw error instanceof ExpressionError ? malformed(`where: ${error.message}`) : error
  }
}
