import { ChannelKind } from '../../coordination/port/channel.ts'
import { NodeCalls, type NodeCallsContext } from '../../coordination/port/node-calls.ts'
import type { Clock } from '../../base/host.ts'
import type { AlarmCause } from './alarm.ts'

const toleratedMs = 5000
const answerMs = 10_000

/** Alarms for nodes whose wall clock differs from that of this one. Each check asks for the values of the next. */
export class ClockAlarms {
  /** How far each linked node is ahead at least; negative: behind. A slow answer gives a smaller value, never a larger one. */
  readonly #aheadMs = new Map<string, number>()
  readonly #calls: NodeCalls
  readonly #clock: Clock

  constructor(context: NodeCallsContext) {
    this.#clock = context.clock
    this.#calls = new NodeCalls(ChannelKind.clocks, context, {
      called: (_reader, answer) => answer(0, String(this.#clock.wall())),
      unlinked: (node) => void this.#aheadMs.delete(node),
    })
  }

  *problems(): Generator<AlarmCause> {
    const { channel } = this.#calls
    for (const node of channel.nodes()) this.#ask(node)
    for (const [node, aheadMs] of this.#aheadMs) {
      if (Math.abs(aheadMs) <= toleratedMs) continue
      const difference = `${Math.round(Math.abs(aheadMs) / 1000)} s ${aheadMs > 0 ? 'ahead of' : 'behind'}`
      yield {
        alarm: 'clocks-differ',
        names: { node },
        text: `the clock of node ${node} is ${difference} that of ${channel.self}, so they disagree about the times of bans and retained messages`,
        remedy: 'synchronise the clocks, for example with NTP; then repeat the bans that were added in the meantime',
      }
    }
  }

  #ask(node: string): void {
    const askedMs = this.#clock.now()
    const answered = (_code: number | undefined, wallMs?: string): void => {
      if (wallMs === undefined) return
      const leastMs = Number(wallMs) - this.#clock.wall()
      const mostMs = leastMs + this.#clock.now() - askedMs
      this.#aheadMs.set(node, leastMs > 0 ? leastMs : Math.min(mostMs, 0))
    }
    this.#calls.call(node, answerMs, () => {}, answered)
  }
}
