import { loadReplica } from '../../config/config.ts'
import { nodeHost } from '../../platform/host.ts'
import type { Copy, CopyState, Done } from '../../replica/database.ts'
import { PostgresDatabase } from '../../replica/postgres.ts'
import { call, type Procedure, promiseOf } from '../../replica/procedure.ts'
import type { CommonFlags } from '../flags.ts'
import { CliError, Exit, type Io } from '../io.ts'
import { readTextFile } from '../read-file.ts'
import { escapeControls } from '../terminal.ts'

export interface CopyFlags extends CommonFlags {
  readonly config?: string
  readonly data?: string
}

/** The copy that a command works on. */
export interface OpenCopy {
  readonly database: PostgresDatabase
  /** Names the copy and its database, for messages. */
  readonly title: string
  /** The data directory of the configuration. */
  readonly data: string
  /** @throws CliError when there is no such copy */
  readonly read: () => Promise<Copy>
}

/** Connects to the database of the configuration while `use` runs. @throws ConfigError, CliError */
export async function withCopy(flags: CopyFlags, io: Io, use: (copy: OpenCopy) => Promise<void>): Promise<void> {
  const { replica, data } = loadReplica({ flags, env: io.env, readFile: readTextFile })
  if (!replica)
    throw new CliError(
      Exit.config,
      'no replica is configured: name the configuration with --config, or set GODWIT_REPLICA',
    )
  const { node } = replica
  const title = escapeControls(`copy of ${node} in ${replica.url} (schema ${replica.schema})`)
  const database = new PostgresDatabase(replica, nodeHost({ debug() {}, info() {}, warn() {}, error() {} }))
  const read = async (): Promise<Copy> => {
    const copy = await promiseOf(ask<Copy | undefined>((done) => database.read(node, done)))
    if (copy) return copy
    const others = await promiseOf(ask<readonly CopyState[]>((done) => database.list(done)))
    const names = escapeControls(others.map((other) => other.node).join(', '))
    throw new CliError(Exit.notFound, `there is no ${title}${names && `; choose one with --node: ${names}`}`)
  }
  try {
    await use({ database, title, data, read })
  } finally {
    await database.close()
  }
}

/** A call of the database. @throws CliError */
export function* ask<T>(start: (done: Done<T>) => void): Procedure<T> {
  try {
    return yield* call(start)
  } catch (fault) {
    throw new CliError(Exit.failure, `the replica cannot be used: ${escapeControls((fault as Error).message)}`)
  }
}
