import { type Channel, ChannelKind, type ChannelListener } from '../../coordination/port/channel.ts'
import { NodeCalls, type NodeCallsContext } from '../../coordination/port/node-calls.ts'
import { bits, list, struct, text, trailing, writing } from '../../coordination/port/wire/fields.ts'
import { BackgroundWork, type WorkClock } from '../../base/util/background-work.ts'
import { itemsPerStep, type Steps } from '../../base/util/steps.ts'

const timeoutMs = 1000
const allTimesTimeoutMs = 10_000
const unconfirmedRows = 2048
const slice = { ms: 2, steps: Infinity } as const

/** Whose times are wanted: those of all devices, or of the devices that have one of these names as their id or user. */
export type WantedTimes = 'all' | readonly string[]

/** A call without content asks only for the rows of recent connections. */
const request = trailing(struct({ flags: bits(['isAll']), names: list(text) }), undefined)

interface RowSource extends Pick<ChannelListener, 'announced'> {
  /** Sends the rows of the recent connections, and those with the wanted times. They precede the answer on the link. */
  sendRows(wanted: readonly WantedTimes[]): Steps<void>
  /** Calls `then` when the other nodes have the rows so far. */
  whenApplied(then: () => void): void
}

/** Answers calls in runs. The calls that arrive during a run share the next one. */
class Answers {
  readonly work: BackgroundWork
  readonly #source: RowSource
  readonly #pauseSteps: number
  readonly #waiting: (() => void)[] = []
  readonly #wanted: WantedTimes[] = []
  #running: { readonly steps: Steps<void>; readonly answers: readonly (() => void)[] } | undefined = undefined
  #stepsLeft: number

  /** @param pauseSteps after so many steps it waits for the other nodes, because one that falls far behind gets no further rows */
  constructor(clock: WorkClock, source: RowSource, pauseSteps: number) {
    this.#source = source
    this.#stepsLeft = this.#pauseSteps = pauseSteps
    this.work = new BackgroundWork(clock, slice, () => this.#step())
  }

  add(wanted: WantedTimes | undefined, answer: () => void): void {
    if (wanted) this.#wanted.push(wanted)
    this.#waiting.push(answer)
    this.work.wake()
  }

  #step(): boolean {
    if (this.#stepsLeft === 0 || (this.#running === undefined && this.#waiting.length === 0)) return false
    this.#running ??= { steps: this.#source.sendRows(this.#wanted.splice(0)), answers: this.#waiting.splice(0) }
    const { steps, answers } = this.#running
    if (steps.next().done) {
      this.#running = undefined
      for (const answer of answers) answer()
    } else if (--this.#stepsLeft === 0) this.#source.whenApplied(() => this.#resume())
    return true
  }

  #resume(): void {
    this.#stepsLeft = this.#pauseSteps
    this.work.wake()
  }
}

/**
 * Nodes write their rows some seconds late. Before a command selects its recipients, it asks for those of recent connections. A
 * reader that shows or compares times asks for the rows whose times are held back.
 */
export class RowCalls {
  readonly #calls: NodeCalls
  readonly #short: Answers
  /** The times of all devices can take seconds, for which the other calls do not wait. */
  readonly #long: Answers

  /** Create it before the cluster is restored. */
  constructor(context: NodeCallsContext, source: RowSource) {
    this.#short = new Answers(context.clock, source, Infinity)
    this.#long = new Answers(context.clock, source, Math.ceil(unconfirmedRows / itemsPerStep))
    this.#calls = new NodeCalls(ChannelKind.deviceRows, context, {
      announced: (node, key, value) => source.announced?.(node, key, value),
      called: (reader, answer) => {
        const wanted = request.read(reader)
        if (wanted?.flags.isAll) this.#long.add('all', () => answer(0))
        else this.#short.add(wanted?.names, () => answer(0))
      },
    })
  }

  get channel(): Channel {
    return this.#calls.channel
  }

  /** @param then gets the nodes that have not answered */
  fetch(then: (silent: readonly string[]) => void): void {
    const { channel } = this.#calls
    const asked = channel.nodes()
    this.#calls.callAll(
      asked,
      timeoutMs,
      () => {},
      (codes) => {
        const members = channel.members().map(({ node }) => node)
        then(members.filter((node) => codes[asked.indexOf(node)] === undefined))
      },
    )
  }

  /** Asks the reachable nodes and this one. @param then gets those that have not answered */
  fetchTimes(wanted: WantedTimes, then: (silent: readonly string[]) => void): void {
    const asked = [this.channel.self, ...this.channel.nodes()]
    const isAll = wanted === 'all'
    const write = writing(request, { flags: { isAll }, names: isAll ? [] : wanted })
    this.#calls.callAll(asked, isAll ? allTimesTimeoutMs : timeoutMs, write, (codes) =>
      then(asked.filter((_, at) => codes[at] === undefined)),
    )
  }

  stop(): void {
    for (const { work } of [this.#short, this.#long]) work.stop()
  }
}
