import type { AlarmKind } from '../api/alarm-kinds.ts'
import type { AlarmCause } from './alarm.ts'
import { recentMs } from './recent.ts'

/** The other kinds describe a state, which the node that has the data now finds by itself. */
const kindsOfEvents: ReadonlySet<AlarmKind> = new Set(['dropped', 'overtaken', 'dead-letters', 'limit'])

/** The alarms for events in stand-ins that have ended. A stand-in may run for seconds, so monitoring would miss them. */
export class InheritedAlarms {
  #kept: { readonly cause: AlarmCause; readonly untilMs: number }[] = []

  add(node: string, causes: readonly AlarmCause[], nowMs: number): void {
    for (const cause of causes.filter(({ alarm }) => kindsOfEvents.has(alarm))) {
      const text = `${cause.text}, in the stand-in for node ${node}`
      this.#kept.push({ cause: { ...cause, text, names: { node, ...cause.names } }, untilMs: nowMs + recentMs })
    }
  }

  problems(nowMs: number): AlarmCause[] {
    this.#kept = this.#kept.filter(({ untilMs }) => nowMs < untilMs)
    return this.#kept.map(({ cause }) => cause)
  }
}
