import type { ReplicaStats } from '../../store/replica/replicator.ts'
import type { AlarmCause } from './alarm.ts'

type CommitTotals = Pick<ReplicaStats, 'commits' | 'commitSeconds' | 'state'>

const periodMs = 5000
/** One long commit, as after a failover of the database or a pause of this process, affects only one period. */
const periodsInARow = 3
/** The alarm ends at a lower time than it begins, so that a database near the limit does not raise it again and again. */
const meanCommitMs = { begins: 500, ends: 250 }

/** The alarm for a database that answers, but slowly. An idle node commits too, so it needs no traffic. */
export class SlowReplicaAlarm {
  readonly #stats: () => CommitTotals | undefined
  #period: { readonly startMs: number; readonly before: CommitTotals } | undefined = undefined
  /** The mean commit time in the last periods. */
  #meansMs: number[] = []
  #isRaised = false

  /** @param stats gives undefined if the node has no replica */
  constructor(stats: () => CommitTotals | undefined) {
    this.#stats = stats
  }

  *problems(nowMs: number): Generator<AlarmCause> {
    this.#measure(nowMs)
    if (!this.#isRaised) return
    const meanMs = Math.round(this.#meansMs.reduce((sum, ms) => sum + ms) / this.#meansMs.length)
    yield {
      alarm: 'replica-slow',
      text: `database commits take ${meanMs} ms, which delays acknowledgements`,
      remedy: "check the database's load and disk, its synchronous standby, and the network",
    }
  }

  #measure(nowMs: number): void {
    const stats = this.#stats()
    if (stats === undefined) return
    // The commits of a first copy are large, so they are slow on a healthy database too.
    if (this.#period === undefined || stats.state === 'copying') this.#period = { startMs: nowMs, before: stats }
    const { startMs, before } = this.#period
    const commits = stats.commits - before.commits
    if (nowMs - startMs < periodMs || commits === 0) return
    const meanMs = (1000 * (stats.commitSeconds - before.commitSeconds)) / commits
    this.#period = { startMs: nowMs, before: stats }
    this.#meansMs = [...this.#meansMs, meanMs].slice(-periodsInARow)
    if (this.#meansMs.length < periodsInARow) return
    if (this.#meansMs.every((ms) => ms >= meanCommitMs.begins)) this.#isRaised = true
    else if (this.#meansMs.every((ms) => ms < meanCommitMs.ends)) this.#isRaised = false
  }
}
