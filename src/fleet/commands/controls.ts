import type { Admissions } from './admissions.ts'
import type { CommandCatalog } from './catalog.ts'
import type { Control } from './command.ts'
import { isBounded } from './drafts.ts'
import type { Circumstances } from './outcomes.ts'
import { noControl } from './rows.ts'
import { isSuspended } from './stages.ts'
import type { StoredCommand } from './stored-command.ts'

const keptRestarts = 20

/** Pauses and resumes commands, by changing the `Control` in their header. */
export class Controls {
  constructor(
    readonly catalog: CommandCatalog,
    readonly admissions: Admissions,
    readonly circumstances: Circumstances,
  ) {}

  stateOf(id: string): { paused: boolean; resumable: boolean } {
    const stored = this.#unfinished(id)
    const paused = stored?.header!.control?.isPaused === true
    return { paused, resumable: paused || (stored !== undefined && this.#isAtLimit(stored)) }
  }

  pause(id: string): string | undefined {
    const stored = this.#unfinished(id)
    if (stored === undefined) return this.#endingOf(id)
    return void this.catalog.change(stored, { control: { ...this.#next(stored), isPaused: true } })
  }

  resume(id: string): string | undefined {
    const stored = this.#unfinished(id)
    if (stored === undefined)
      return `${this.#endingOf(id)}; to reach any remaining devices, send a new command with --remaining-in ${id}`
    if (!this.stateOf(id).resumable) return 'it is neither paused nor stopped'
    const { stop, control: before } = stored.header!
    if (isBounded(stored.header!) && !this.admissions.hasMajority)
      return 'this node cannot reach a majority of the cluster'
    let control = { ...this.#next(stored), isPaused: false, isRevocable: false }
    if (stop !== undefined || !before?.isPaused) {
      const { reached, reserved, failed, unknown } = stored.standing(this.circumstances)
      // A reservation can still be returned, so it belongs to the new first stage.
      const restarts = [...control.restarts, reached - reserved].slice(-keptRestarts)
      control = { ...control, failed, unknown, restarts }
    }
    return void this.catalog.change(stored, { cancelledMs: undefined, stop: undefined, control })
  }

  /** The command, if it can still be sent to a device, now or after a resume. */
  #unfinished(id: string): StoredCommand | undefined {
    const stored = this.catalog.byId.get(id)
    const prospect = stored?.header?.cancelledMs === undefined ? 'open' : 'revocable'
    return stored?.isInUse && stored.has(prospect, this.circumstances) ? stored : undefined
  }

  /** Why `#unfinished` finds nothing. The header does not record what else has made a stop final. */
  #endingOf(id: string): string {
    const { stop, cancelledMs, atBackup, expiresMs = Infinity } = this.catalog.byId.get(id)?.header ?? {}
    if (atBackup === 'open') return 'it was cancelled when the broker was restored from a backup'
    if (stop === 'handled')
      return 'it stopped at its failure limit, and was then continued by another command or cancelled'
    if (stop === undefined && cancelledMs !== undefined) return 'it was cancelled'
    return this.circumstances.wall() < expiresMs ? 'it has finished' : 'it has expired'
  }

  #isAtLimit(stored: StoredCommand): boolean {
    const command = stored.header!
    if (command.stop !== undefined) return true
    return isBounded(command) && isSuspended(command, stored.standing(this.circumstances))
  }

  #next({ header }: StoredCommand): Control {
    const control = header!.control ?? noControl
    return { ...control, revision: Math.max(control.revision + 1, Math.floor(this.circumstances.wall())) }
  }
}
