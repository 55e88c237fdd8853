// The database has one copy for each node: the files of its store, as the chunks in which they were written.
//
//   copy      node · epoch · holder · lease · number of the last commit · number of the last published commit · history
//   files     node · id · name · size                 as of the last published commit
//   chunks    node · file id · commit · position · bytes
//
// The content of a file is its chunks, applied in the order of their commits, and cut at its size.

/** After a fault it is not known whether the call has had its effect. Never called synchronously. */
export type Done<T> = (error: Error | undefined, result?: T) => void

export interface CopyFile {
  readonly id: string
  /** As in the data directory. */
  readonly name: string
  readonly size: number
}

export function bytesOf(files: Iterable<Pick<CopyFile, 'size'>>): number {
  return [...files].reduce((sum, { size }) => sum + size, 0)
}

/** The part of the log that one process has written; see history.ts. */
export interface LogBranch {
  readonly id: string
  /** `CopyOwner.folder` */
  readonly folder: string
  /** Where the log ended when the process started. */
  readonly from: number
  /** The id of its cluster. Undefined: it had none, or was of release 0.7.0 or older. */
  readonly cluster?: string | undefined
  /** The time of its store minus that of the database. Only in a copy. */
  readonly aheadMs?: number | undefined
  /** How often the process had claimed the copy when it published the files. Only in a copy. */
  readonly claims?: number
  /** See `CopyState.isClosed`. Only in a copy. */
  readonly isClosed?: boolean | undefined
  /** The outputs of a stand-in; see recall.ts. Undefined: they cannot be recalled, as in release 0.6. */
  readonly outputs?: 'running' | 'recalled' | 'settled' | undefined
  /** With settled outputs: for how long an earlier holder may still run them. */
  readonly inheritedLeaseMs?: number | undefined
}

/** Who writes a copy. */
export interface CopyOwner {
  /** Random; names one process. */
  readonly holder: string
  /** Random; names the data directory that the copy follows. */
  readonly folder: string
  /** The node that runs a stand-in for the node of the copy. */
  readonly standIn: string | undefined
  /** Where other nodes reach the node; empty without a cluster. */
  readonly address: string
  readonly storeId: number
  readonly format: number
  /** Other nodes may take the copy over when its lease has ended. */
  readonly failsOver: boolean
}

export interface CopyState extends CopyOwner {
  readonly node: string
  /** Grows with each new holder. */
  readonly epoch: number
  readonly commit: number
  /** By the clock of the database; negative when it has ended. */
  readonly leaseLeftMs: number
  /** The node has not announced that it acknowledges without the database. */
  readonly isCurrent: boolean
  /** The log of the copy is synced on the node's disk up to this lsn. */
  readonly synced: number
  /** The holder has stopped in order: the copy has all that it has written, and no output of the node runs. */
  readonly isClosed: boolean
  /** The holder has a connection to the database. Always false for one without `ReplicaDatabase.showsConnection`. */
  readonly isConnected: boolean
}

/** The last commit of a process that has ended. */
export type FinalCommit = Pick<CopyState, 'holder' | 'commit'>

export function isAtCommit(copy: FinalCommit, expected: FinalCommit | undefined): boolean {
  return copy.holder === expected?.holder && copy.commit === expected.commit
}

/** Whether a stand-in must wait for the lease of the copy. */
export function isLeased(copy: CopyState, finalCommit: FinalCommit | undefined): boolean {
  const hasEnded = isAtCommit(copy, finalCommit) && (copy.isClosed || !copy.isConnected)
  return copy.leaseLeftMs > 0 && !hasEnded
}

export interface Copy extends CopyState {
  /** When it was read, by the clock of the database. */
  readonly readMs: number
  readonly files: readonly CopyFile[]
  /** The history of these files. Undefined: there are none, or an earlier version has claimed the copy. */
  readonly history?: readonly LogBranch[] | undefined
}

/** Undefined: the files of the copy were not published by this holder. */
export function branchOf({ history }: Pick<Copy, 'history'>, holder: string): LogBranch | undefined {
  const last = history?.at(-1)
  return last?.id === holder ? last : undefined
}

export interface Claim extends CopyOwner {
  readonly node: string
  /** The claim fails unless the copy has this epoch; 0: unless there is no copy. */
  readonly epoch: number
  readonly leaseMs: number
  /** The process has had the copy before the database lost it, so this is no takeover. */
  readonly resumes?: boolean
  /** For a takeover before the end of the lease; see `isLeased`. */
  readonly finalCommit?: FinalCommit | undefined
}

export interface Chunk {
  readonly position: number
  readonly bytes: Uint8Array
}

export interface CopyChange {
  readonly leaseMs: number
  readonly isCurrent: boolean
  /** Its bytes are valid until the call has ended. */
  readonly chunk?: (Chunk & { readonly file: string }) | undefined
  /** Makes all chunks so far a part of the copy. The chunks of removed files are deleted afterwards. */
  readonly publish?: CopyPublication | undefined
}

interface CopyPublication {
  readonly changed: readonly CopyFile[]
  readonly removed: readonly string[]
  readonly synced: number
  /** Undefined: it stays. */
  readonly history?: readonly LogBranch[] | undefined
}

export interface Commit extends CopyChange, Pick<CopyState, 'node' | 'epoch' | 'commit'> {
  readonly holder: string
}

/** The copies of one broker or cluster. Each call is one transaction, and ends within a time limit. */
export interface ReplicaDatabase {
  /** Other processes see in `CopyState.isConnected` whether this one is connected. A pooler hides that. */
  readonly showsConnection: boolean
  list(done: Done<readonly CopyState[]>): void
  read(node: string, done: Done<Copy | undefined>): void
  /**
   * Raises the epoch, and deletes the chunks that are not published. A new copy is not current. A takeover by a stand-in
   * also needs a current copy that is not leased. Gives the copy afterwards; undefined: the claim has failed.
   */
  claim(claim: Claim, done: Done<Copy | undefined>): void
  /**
   * Applies a change if epoch and holder are those of the copy, and the last commit is the one before. If it is this one, the
   * call is a repetition, which succeeds when the commit is durable. False in all other cases.
   */
  commit(commit: Commit, done: Done<boolean>): void
  /** Changes `LogBranch.outputs` of this holder from `running` to `recalled`. In any other state, it does nothing. */
  recall(node: string, holder: string, done: Done<void>): void
  /** The next published chunks of a file after a commit, in order: some megabytes, and none at the end. */
  chunks(node: string, file: string, after: number, done: Done<readonly (Chunk & { readonly commit: number })[]>): void
}

/** The replica cannot be used. The message says what to do. */
export class ReplicaError extends Error {
  override readonly name = 'ReplicaError'
}

/** The copy was continued by another process, and lacks data that this one has acknowledged. */
export class DivergedError extends ReplicaError {}
