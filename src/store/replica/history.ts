// Decides whether a data directory or its copy has data that the other one lacks. Positions in the log do not tell that,
// because both may have continued from the same state. So each process begins a branch, and both sides list their branches:
//
//   directory   a ──────── b ─────┬──────▶     acknowledged behind the fork: it has data of its own
//   copy        a ──────── b ─────┴ c ──▶      a stand-in has continued an old dump: so has the copy

import type { Lsn } from '../port.ts'
import type { LogBranch, Copy } from './database.ts'
import { logEndOf } from './watched-disk.ts'

/** What a data directory knows of itself. */
export interface DirectoryState {
  readonly folder: string
  readonly history: readonly LogBranch[]
  readonly logEnd: Lsn
  /** At least this much of the log was acknowledged. Undefined: an earlier version has not recorded it. */
  readonly acknowledged: Lsn | undefined
}

/**
 *   contained   the directory has all that the copy has
 *   replaced    another directory has continued the copy, which has all that this one has acknowledged
 *   newer       the copy is a later state of this directory
 *   diverged    each has data that the other one lacks, or that cannot be ruled out
 */
export type CopyRelation = 'contained' | 'replaced' | 'newer' | 'diverged'

const maxBranches = 1000

/** The history of a directory or copy, which has none if an earlier version has written it. */
export function historyOf(folder: string, history: readonly LogBranch[] | undefined): readonly LogBranch[] {
  return history ?? [{ id: folder, folder, from: 0 }]
}

export function withBranch(history: readonly LogBranch[], branch: LogBranch): readonly LogBranch[] {
  return [...history, branch].slice(-maxBranches)
}

/** The copy has had the log of the directory up to this lsn. */
export function sharedLogEnd(copy: Copy, directory: DirectoryState): Lsn {
  const { common, fork } = forkOf(copy, directory)
  if (common < 0) return 0
  // A later start may have discarded the end of the log, and written other records in its place.
  return common < directory.history.length - 1 ? Math.min(fork, directory.logEnd) - 1 : fork
}

export function relationOf(copy: Copy, directory: DirectoryState): CopyRelation {
  const { history, logEnd } = directory
  const { fork, copyHasMore } = forkOf(copy, directory)
  const { acknowledged = logEnd > logEndOf(copy.files) ? logEnd : 0 } = directory
  if (Math.min(acknowledged, logEnd) > fork) return copyHasMore ? 'diverged' : 'contained'
  if (!copyHasMore && history.some(({ folder }) => folder === copy.folder)) return 'contained'
  return copy.folder === directory.folder ? 'newer' : 'replaced'
}

/**
 * Whether the copy is from after the stop of a process. A node stops after its stand-ins, so a database that passes this for
 * all nodes has all that stand-ins have accepted.
 * @param commit the last one of the process; undefined: it is not known
 */
export function includesStop(
  { history = [], holder, commit: lastCommit }: Pick<Copy, 'history' | 'holder' | 'commit'>,
  branch: string,
  commit = Infinity,
): boolean {
  const at = history.findIndex(({ id }) => id === branch)
  // Many failed starts push the branch out of the history.
  if (at < 0) return history.length === maxBranches && lastCommit >= commit
  if (at < history.length - 1 || history[at]!.isClosed === true) return true
  // A restore sets the numbers back, so a higher one of the same process may be older.
  return holder === branch ? lastCommit === commit : lastCommit >= commit
}

interface Fork {
  /** The index of the last branch of the directory that the copy also has; -1: there is none. */
  readonly common: number
  readonly fork: Lsn
  readonly copyHasMore: boolean
}

function forkOf(copy: Copy, { history, logEnd }: DirectoryState): Fork {
  const copyEnd = logEndOf(copy.files)
  // Without a history, the copy is some state of its folder.
  const copied = copy.history ?? history.filter(({ folder }) => folder === copy.folder)
  const indexes = new Map(copied.map(({ id }, at) => [id, at]))
  const common = history.findLastIndex(({ id }) => indexes.has(id))
  const commonInCopy = indexes.get(history[common]?.id ?? '') ?? Infinity
  const ownEnd = history[common + 1]?.from ?? logEnd
  // Without a common branch, only the lengths of the logs can be compared.
  const fork = common < 0 ? copyEnd : Math.min(ownEnd, copied[commonInCopy + 1]?.from ?? copyEnd)
  // A power cut may take the part behind `synced` from the disk, but then it was not acknowledged.
  const copyHasMore = common < 0 || (commonInCopy === copied.length - 1 ? copy.synced > ownEnd : copyEnd > fork)
  return { common, fork, copyHasMore }
}
