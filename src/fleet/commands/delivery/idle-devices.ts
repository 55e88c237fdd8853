import type { Command } from '../command.ts'
import { FilterIndex } from './filter-index.ts'

/** What an idle sender waits for. */
export interface IdleState {
  readonly commandIds: readonly string[]
  readonly answerFilters: readonly string[]
}

/**
 * The devices behind a gateway that only owe answers, or lack a subscription. There can be thousands for a day, and a sender takes
 * several KiB. So they have none, and get a new one from their outcomes when something happens, as after a reconnect.
 */
export class IdleDevices {
  readonly states = new Map<string, IdleState>()
  readonly byFilter = new FilterIndex<string>()

  add(deviceId: string, state: IdleState): void {
    this.states.set(deviceId, state)
    for (const filter of state.answerFilters) this.byFilter.add(filter, deviceId)
  }

  /** @returns whether the device was idle */
  delete(deviceId: string): boolean {
    for (const filter of this.states.get(deviceId)?.answerFilters ?? []) this.byFilter.delete(filter, deviceId)
    return this.states.delete(deviceId)
  }

  knows(deviceId: string, { id }: Command): boolean {
    return this.states.get(deviceId)?.commandIds.includes(id) === true
  }
}
