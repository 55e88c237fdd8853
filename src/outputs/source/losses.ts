// A database has one position for each source from which an output has written to it. So a dump from before a change of the source also
// lacks messages of the previous one. The output then returns to that source, which refills it like any other.

import type { Log } from '../../base/host.ts'
import { intervalsKey, type SourceInterval, type SentFromSource } from './intervals.ts'
import { lostDataText, resumedWithout } from '../reader/resume.ts'
import type { FoundPosition } from '../sink.ts'
import type { OutputState } from '../states.ts'

/** In the `OutputState`, because the count outlasts a source: the messages that a target has lost and could not get again. */
export const gapsKey = 'gaps'

export interface SourceLossesContext {
  readonly name: string
  /** The identity of the source from which the output runs. */
  readonly stream: string
  readonly state: OutputState
  readonly log: Log
  /** Whether a node has this buffer or stream. */
  exists(address: string): boolean
}

/** What a target has lost of the messages of an output. */
export class SourceLosses {
  readonly #context: SourceLossesContext

  constructor(context: SourceLossesContext) {
    this.#context = context
  }

  /** The identities of the sources from which the output has read before. */
  get previousStreams(): string[] {
    return this.#intervals.flatMap(({ stream, sent }) => (sent && stream !== this.#context.stream ? [stream] : []))
  }

  /** Compares the positions of those sources. True: one of them continues first, with what the target has lost. */
  checkPrevious(found: FoundPosition): boolean {
    const before = this.#intervals
    const intervals = before.map((interval) => {
      const sent = interval.sent && this.#checked(interval, interval.sent, found)
      return sent === interval.sent ? interval : { ...interval, sent }
    })
    if (intervals.some((interval, at) => interval !== before[at])) this.#context.state.set(intervalsKey, intervals)
    return intervals.some(({ sent }, at) => sent?.isDue === true && before[at]!.sent?.isDue !== true)
  }

  /** So many of the lost messages are no longer stored. */
  countGap(messages: number): void {
    const { state } = this.#context
    if (messages > 0) state.set(gapsKey, (state.get<number>(gapsKey) ?? 0) + messages)
  }

  get #intervals(): readonly SourceInterval[] {
    return this.#context.state.get<readonly SourceInterval[]>(intervalsKey) ?? []
  }

  #checked({ address, stream }: SourceInterval, sent: SentFromSource, found: FoundPosition): SentFromSource {
    const context = this.#context
    // Its own reader has just compared the position.
    if (stream === context.stream) return sent.isDue === true ? { ...sent, isDue: false } : sent
    const { place, previousPositions } = found
    const position = previousPositions?.find((one) => one.stream === stream)
    const resumed = previousPositions && resumedWithout(sent.progress, { place, position })
    if (resumed === undefined) return sent
    if (sent.isGone !== true && context.exists(address)) {
      const dueFor = JSON.stringify([place, position])
      return dueFor === sent.dueFor ? sent : { ...sent, isDue: true, dueFor }
    }
    if (resumed.size !== undefined) {
      context.log.warn({ output: context.name, source: address, ...resumed.size }, lostDataText)
      this.countGap(resumed.size.noLongerStored)
    }
    return { progress: resumed.progress, isGone: true }
  }
}
