import type { Host } from '../../base/host.ts'
import { absentMessages, FieldCounts, withSuggestion } from '../../payloads/expressions/fields.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import { unknownAlias } from '../../payloads/formats/sparkplug/decode.ts'
import { ownText } from '../../base/message/own-text.ts'
import type { FailureReason } from '../sink.ts'

// A message passes three stages. Each has the share of its recent messages that did not pass:
//
//   `when` ─▶ conversion ─▶ target
//   skipped   dead letter   dead letter
//
// The stages are counted separately, because a batch is converted long before its answer comes.

/** `unmet`: `when` is false or has no value. `failed`: it cannot read the payload, which has no fields. `empty`: there is nothing to send. */
export type RecordOutcome = 'taken' | 'unmet' | 'failed' | 'empty' | 'rejected'

export interface Degradation extends FailureReason {
  readonly summary: string
  /** The messages are dead letters, not skipped. */
  readonly hasLetters: boolean
}

/** A share is that among about so many of the last messages. When they are rare, it is among fewer. */
const recent = { most: 100, least: 5, halfLifeMs: 60_000 }
/** One or two bad messages say nothing about an output. */
const leastFaults = 2.5
/** The gap keeps the state steady while every second message is bad. */
const degradedShare = { from: 0.55, until: 0.52 }
const nothing = 'they produce nothing to send'
const logIntervalMs = 60_000
/** As long as other alarms for events. */
const unknownAliasMs = 5 * 60_000
const shownTopicLength = 200

class OutcomeStage {
  passed = 0
  faults = 0
  /** The reason of the last fault. */
  reason: FailureReason = { why: '' }
  #atMs = 0

  get share(): number {
    return this.faults / (this.passed + this.faults || 1)
  }

  add(passed: number, faults: number, nowMs: number): void {
    const total = this.passed + this.faults
    const aged = nowMs - this.#atMs < 1000 ? total : total * 2 ** ((this.#atMs - nowMs) / recent.halfLifeMs)
    const kept = Math.max(recent.least, Math.min(recent.most, aged))
    const scale = total > kept ? kept / total : 1
    this.passed = this.passed * scale + passed
    this.faults = this.faults * scale + faults
    this.#atMs = nowMs
  }
}

/** What has become of the last messages of an output, and which fields they have lacked. */
export class RecentOutcomes {
  fields!: FieldCounts
  #skipped!: OutcomeStage
  #unconverted!: OutcomeStage
  #rejected!: OutcomeStage
  /** The absent field for which messages are skipped. */
  #absent: string | undefined = undefined
  /** The last Sparkplug message that had an alias without a name. */
  #unnamed: { readonly topic: string; readonly atMs: number } | undefined = undefined
  #isDegraded = false
  /** Messages before it are counted. They are read again after a failure. */
  #nextOffset = 0
  #isNew = false
  #nowMs = 0
  #loggedMs = -Infinity
  readonly #host: Pick<Host, 'clock' | 'log'>

  constructor(host: Pick<Host, 'clock' | 'log'>) {
    this.#host = host
    this.reset()
  }

  /** Why most messages do not arrive. Undefined: most do. */
  get degradation(): Degradation | undefined {
    if (!this.#isDegraded) return undefined
    const [skipped, unconverted, rejected] = [this.#skipped, this.#unconverted, this.#rejected]
    const isSkipping = skipped.share >= this.#share() / 2
    const isUnconverted = unconverted.share >= (1 - unconverted.share) * rejected.share
    const [{ reason }, text] = isSkipping
      ? [skipped, 'most messages are skipped']
      : isUnconverted
        ? [unconverted, 'most messages cannot be converted, and become dead letters']
        : [rejected, 'the target rejects most messages, which become dead letters']
    const absent =
      isSkipping && this.#absent !== undefined && reason.why.endsWith(this.#absent)
        ? this.fields.get(this.#absent)
        : undefined
    return {
      why: `${text}: ${absent ? `when reads a field that no message has: ${withSuggestion(absent)}` : reason.why}`,
      summary: reason.summary === undefined ? text : `${text}: ${reason.summary}`,
      hasLetters: !isSkipping,
    }
  }

  /** One edge node without a birth loses all its readings, although most messages of the output arrive. */
  get warning(): string | undefined {
    const last = this.#unnamed
    if (last === undefined || this.#host.clock.now() - last.atMs >= unknownAliasMs) return undefined
    return `Sparkplug messages on ${last.topic} cannot be used: ${unknownAlias}`
  }

  /** Forgets all messages, because the settings or the position have changed. */
  reset(): void {
    const { log } = this.#host
    this.fields = new FieldCounts(({ path: field, suggestion, hasStopped }) =>
      log.warn(
        { field, suggestion },
        hasStopped
          ? 'the output reads a field that has stopped arriving'
          : 'the output reads a field that no message has',
      ),
    )
    this.#skipped = new OutcomeStage()
    this.#unconverted = new OutcomeStage()
    this.#rejected = new OutcomeStage()
    this.#absent = this.#unnamed = undefined
    this.#isDegraded = false
    this.#nextOffset = 0
  }

  /** Call it before any expression reads the message. */
  examine(record: OutputRecord): void {
    this.#isNew = record.offset >= this.#nextOffset
    if (!this.#isNew) return
    this.#nextOffset = record.offset + 1
    this.#nowMs = this.#host.clock.now()
    this.fields.observe(record, this.#nowMs)
  }

  /** For the message that was examined last. @param why may quote its payload @param summary does not */
  judged(record: OutputRecord, outcome: RecordOutcome, why?: string, summary?: string): void {
    if (!this.#isNew) return
    this.#isNew = false
    record.fields = undefined
    if (summary?.endsWith(unknownAlias) === true)
      this.#unnamed = { topic: ownText(record.message.topic.shown.slice(0, shownTopicLength)), atMs: this.#nowMs }
    // Messages have the field after all, so `when` has left out the others on purpose.
    if (this.#absent !== undefined && this.fields.get(this.#absent)?.isAbsent !== true) {
      this.#absent = undefined
      this.#skipped = new OutcomeStage()
    }
    const absent = this.fields.neededAbsent
    if (outcome === 'failed')
      this.#skip({ why: `when fails: ${why}`, summary: this.#failure(record) ?? 'when is neither true nor false' })
    else if (outcome === 'unmet') {
      if (absent !== undefined) {
        const text = `when reads a field that no message has: ${absent}`
        this.#skip({ why: text, summary: text }, absent)
      }
      // `when` works, so earlier errors count less. Messages that it leaves out do not hide those of later stages.
      else this.#skipped.add(1, 0, this.#nowMs)
    } else if (outcome === 'empty') {
      // The deletion of a retained message has nothing to send.
      if (record.message.payloadLength > 0)
        this.#skip({ why: `${nothing}: ${why}`, summary: absent ? `${nothing}, as none has ${absent}` : nothing })
    } else {
      const isRejected = outcome === 'rejected'
      this.#skipped.add(1, 0, this.#nowMs)
      this.#unconverted.add(Number(!isRejected), Number(isRejected), this.#nowMs)
      if (isRejected)
        this.#unconverted.reason = {
          why: why ?? '',
          summary: summary ?? this.#failure(record) ?? (absent && `no message has ${absent}`),
        }
    }
    this.#update()
  }

  /** The target has confirmed messages, or has rejected some for good. */
  answered(accepted: number, rejections: readonly FailureReason[]): void {
    if (accepted + rejections.length === 0) return
    this.#nowMs = this.#host.clock.now()
    this.#rejected.add(accepted, rejections.length, this.#nowMs)
    this.#rejected.reason = rejections.at(-1) ?? this.#rejected.reason
    this.#update()
  }

  /** Names the expression that has failed for a message, and quotes nothing of its payload. */
  #failure({ message, decoded }: OutputRecord): string | undefined {
    const source = this.fields.failedSource
    if (source === undefined) return undefined
    if (decoded) return `${source} fails`
    if (message.topic.shown.includes('spBv1.0/')) return `${source} fails; Sparkplug needs an entry in formats`
    const first = message
      .payload()
      .subarray(0, 64)
      .find((byte) => byte > 0x20 && byte < 0x80)
    const isContainer = first === 0x7b || first === 0x5b
    return `${source} fails${isContainer ? '' : ', and the payload is not a JSON object'}`
  }

  /** @param absent the field for which it is skipped */
  #skip(reason: FailureReason, absent?: string): void {
    // The earlier messages without the field have passed as left out on purpose.
    const isFirst = absent !== undefined && this.#absent === undefined
    const earlier = isFirst ? Math.min(this.#skipped.passed, absentMessages - 1) : 0
    this.#skipped.add(0, 1, this.#nowMs)
    this.#skipped.passed = Math.max(0, this.#skipped.passed - earlier)
    this.#skipped.faults += earlier
    this.#skipped.reason = reason
    this.#absent = absent ?? this.#absent
  }

  /** The share of the recent messages that have not arrived. */
  #share(): number {
    return 1 - (1 - this.#skipped.share) * (1 - this.#unconverted.share) * (1 - this.#rejected.share)
  }

  #update(): void {
    const wasDegraded = this.#isDegraded
    const faults = this.#skipped.faults + this.#unconverted.faults + this.#rejected.faults
    this.#isDegraded = wasDegraded
      ? this.#share() > degradedShare.until
      : faults >= leastFaults && this.#share() > degradedShare.from
    if (wasDegraded || !this.#isDegraded || this.#nowMs - this.#loggedMs < logIntervalMs) return
    this.#loggedMs = this.#nowMs
    this.#host.log.warn({ reason: this.degradation!.why }, 'the output is degraded: most messages do not arrive')
  }
}
