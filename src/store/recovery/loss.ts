import type { Log } from '../../base/host.ts'
import { addCount } from '../../base/util/add-count.ts'
import type { Lsn } from '../port.ts'

/** A damaged range of the log, and the messages that were lost with it. */
export interface LogLoss {
  readonly from: Lsn
  readonly to: Lsn
  /** The file with a copy of its bytes; '': there is none. */
  readonly file: string
  /** Number of records in it, if it is known. */
  readonly records: number | undefined
  /** Number of lost messages by client id. */
  readonly copies: ReadonlyMap<string, number>
}

/** Client ids in a line of the broker's log. */
const maxClients = 20

export function report(loss: LogLoss, log: Log): void {
  log.error(fieldsOf(loss), 'the log is corrupt: the corrupt bytes were saved, and these messages are lost')
}

function fieldsOf(loss: LogLoss): object {
  const { from, to, file, records, copies } = loss
  const clients = [...copies.keys()].slice(0, maxClients)
  return { from, to, file, records, copies: copiesOf(loss), sessions: copies.size, clients }
}

interface OpenLogLoss extends LogLoss {
  from: Lsn
  to: Lsn
  /** An earlier start has found that it was not synced when the machine stopped. */
  readonly isTorn?: true
  readonly copies: Map<string, number>
}

/** The damage that a replay has found. */
export class LogLosses {
  readonly #losses: OpenLogLoss[] = []
  readonly #log: Log
  /** Everything before it was synced. Known at the end of the replay. */
  synced: Lsn = Infinity
  /** Messages whose files are missing. */
  #missing: OpenLogLoss | undefined = undefined

  constructor(log: Log) {
    this.#log = log
  }

  /** Damage in the part of the log that was synced. */
  get all(): readonly LogLoss[] {
    return this.#losses.filter((loss) => !this.#isTorn(loss))
  }

  /** Damage in the part that was not synced, which may be the result of a power failure. */
  get allTorn(): readonly LogLoss[] {
    return this.#losses.filter((loss) => this.#isTorn(loss))
  }

  get count(): number {
    return this.#losses.length
  }

  add(from: Lsn, to: Lsn, file: string, records: number | undefined): void {
    this.#losses.push({ from, to, file, records, copies: new Map<string, number>() })
  }

  /** Adds a gap that a power failure had torn and that an earlier start has marked and reported. */
  torn(from: Lsn, to: Lsn): void {
    this.#losses.push({ from, to, file: '', records: undefined, copies: new Map<string, number>(), isTorn: true })
  }

  /** Adds `count` messages of a client to the last damage, because their numbers are missing in its queue. */
  addGap(clientId: string, count: number): void {
    if (count > 0) addCount(this.#losses[this.#losses.length - 1]!.copies, clientId, count)
  }

  /** If the message at `lsn` is in a damaged range, adds it to the losses of the client and returns true. */
  addIfLost(lsn: Lsn, clientId: string): boolean {
    const loss = this.#losses.find(({ from, to }) => lsn >= from && lsn < to)
    if (loss) addCount(loss.copies, clientId, 1)
    return loss !== undefined
  }

  /** Adds a message of a client whose file is missing. */
  addMissing(lsn: Lsn, clientId: string): void {
    if (this.#missing === undefined)
      this.#losses.push((this.#missing = { from: lsn, to: lsn, file: '', records: undefined, copies: new Map() }))
    this.#missing.from = Math.min(this.#missing.from, lsn)
    this.#missing.to = Math.max(this.#missing.to, lsn + 1)
    addCount(this.#missing.copies, clientId, 1)
  }

  report(): void {
    for (const loss of this.all) report(loss, this.#log)
    for (const loss of this.#losses)
      // Marked gaps were reported by an earlier start.
      if (this.#isTorn(loss) && !loss.isTorn)
        this.#log.warn(fieldsOf(loss), 'the end of the log has a gap: the machine stopped before this part was synced')
  }

  #isTorn(loss: OpenLogLoss): boolean {
    return loss.isTorn === true || (loss.from >= this.synced && loss !== this.#missing)
  }
}

export function copiesOf({ copies }: LogLoss): number {
  return copies.values().reduce((sum, count) => sum + count, 0)
}
