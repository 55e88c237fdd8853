import type { OutputPreview, OutputSample } from '../api/outputs.ts'
import { topicOfAddress } from '../../destinations/address.ts'
import type { Definition } from '../../destinations/definition.ts'
import { Message } from '../../base/message/message.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { type Topic, topicMatches, TopicTable } from '../../base/message/topic.ts'
import { noOrigin, publisherFactsIn, sparkplugPart } from '../../base/message/origin.ts'
import type { ConfiguredOutput } from '../../outputs/control.ts'
import { judgeInSteps, whyUnmet } from '../../outputs/reader/draft.ts'
import { FieldCounts } from '../../payloads/expressions/fields.ts'
import { NothingToSend, type OutputRecord } from '../../payloads/expressions/record.ts'
import type { Batch, Sink } from '../../outputs/sink.ts'
import type { Limits } from '../../clients/limits/limits.ts'
import { inSlices, type SliceClock, type WaitingSteps } from '../../base/util/steps.ts'
import { payloadOf, propertiesOf } from '../messages/messages.ts'
import { parseField } from '../http/problem.ts'
import { decodedPayload } from '../../payloads/expressions/decoded-payload.ts'
import type { Formats } from '../../payloads/formats/formats.ts'
import { resultOf } from '../../payloads/expressions/jobs.ts'

// What an output would do with messages. A preview needs no broker, so `godwit outputs test` also makes one from a configuration file.

type PreviewOutcome = Pick<OutputPreview['messages'][number], 'result' | 'why' | 'missingFields'>

/** @throws AdminProblem that names the field */
export function sampleRecord(
  sample: OutputSample,
  tenant: string | undefined,
  limits: Limits,
  atMs: number,
  formats?: Formats,
): OutputRecord {
  const { topic, qos, retain } = sample
  const prefixed = (): string => (tenant === undefined ? topic : new TenantTopicPrefix(tenant).topic(topic))
  const named = parseField('topic', () => new TopicTable(0).named(prefixed()))
  const payload = payloadOf(sample)
  const message = new Message(named, qos, retain, payload, 0, payload.length, propertiesOf(sample, limits))
  message.origin = { ...noOrigin, ...publisherFactsIn(sample), sparkplug: sparkplugPart(sample.birthNote) }
  return {
    message,
    offset: 0,
    atMs,
    decoded: decodedPayload(formats, message),
    worker: formats?.worker,
    id: () => 'sample',
  }
}

/** What a named stream stores. Undefined: its definition is not known. */
export function streamFilters(address: string, definition: Definition | undefined): string[] | undefined {
  return definition && [...(definition.filter === undefined ? [] : [definition.filter]), topicOfAddress(address)]
}

/** Undefined: one of the filters matches. */
export function whyNoMatch(filters: readonly string[], topic: Topic): string | undefined {
  if (filters.some((filter) => topicMatches(filter, topic.name))) return undefined
  return filters.length === 0 ? 'it has no filter' : `the topic does not match ${filters.join(' or ')}`
}

/** Undefined: the message meets the condition of the output. */
function* unmetOutcome({ when }: ConfiguredOutput, record: OutputRecord): WaitingSteps<PreviewOutcome | undefined> {
  if (when === undefined) return undefined
  const verdict = yield* judgeInSteps(when, record)
  if (verdict === 'met') return undefined
  if (verdict !== 'unmet') return { result: verdict.isSkipped ? 'skipped' : 'dead-letter', why: `when: ${verdict.why}` }
  return { result: 'skipped', why: `when: ${yield* resultOf(whyUnmet, record, when)}` }
}

/** Puts messages into batches as the output does, and sends none. */
export class Preview {
  readonly #output: ConfiguredOutput
  readonly #sink: Sink
  readonly #clock: SliceClock
  readonly #messages: OutputPreview['messages'] = []
  readonly #batches: Batch[] = []
  #lastSize = 0

  constructor(output: ConfiguredOutput, sink: Sink, clock: SliceClock) {
    this.#clock = clock
    this.#output = output
    this.#sink = sink
  }

  async addStored(record: OutputRecord, nowMs: number): Promise<void> {
    const { topic, expiresAtMs } = record.message
    const outcome: PreviewOutcome =
      expiresAtMs <= nowMs ? { result: 'skipped', why: 'it has expired' } : await this.add(record)
    this.#messages.push({ offset: record.offset, topic: topic.shown, ...outcome })
  }

  /** @param filters undefined: they are not known */
  async addSample(record: OutputRecord, filters: readonly string[] | undefined): Promise<void> {
    const { topic } = record.message
    const why = filters && whyNoMatch(filters, topic)
    this.#messages.push({
      topic: topic.shown,
      ...(why === undefined ? await this.add(record) : { result: 'skipped', why }),
    })
  }

  async read(): Promise<OutputPreview> {
    const texts: string[][] = []
    for (const batch of this.#batches)
      texts.push(batch.previewInSteps ? await inSlices(batch.previewInSteps(), this.#clock) : batch.preview())
    return { messages: this.#messages, preview: texts.flat() }
  }

  /** Adds a message that has matched the filter. */
  async add(record: OutputRecord): Promise<PreviewOutcome> {
    const fields = new FieldCounts()
    fields.observe(record, 0)
    const outcome = await this.#convert(record)
    const missingFields = fields.missing
      .filter(({ isOptional, suggestion }) => !isOptional || suggestion !== undefined)
      .map(({ path, suggestion }) => ({ path, ...(suggestion !== undefined && { suggestion }) }))
    return missingFields.length === 0 ? outcome : { ...outcome, missingFields }
  }

  async #convert(record: OutputRecord): Promise<PreviewOutcome> {
    const unmet = await inSlices(unmetOutcome(this.#output, record), this.#clock)
    if (unmet !== undefined) return unmet
    const last = this.#batches.at(-1)
    const isNew = last === undefined || last.isFull || this.#lastSize >= this.#output.batch
    const batch = isNew ? this.#sink.batch() : last
    try {
      const steps = batch.add(record)
      if (steps) await inSlices(steps, this.#clock)
    } catch (error) {
      return { result: error instanceof NothingToSend ? 'skipped' : 'dead-letter', why: (error as Error).message }
    }
    if (isNew) this.#batches.push(batch)
    this.#lastSize = isNew ? 1 : this.#lastSize + 1
    return { result: 'sent' }
  }
}
