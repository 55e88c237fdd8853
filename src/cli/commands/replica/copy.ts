import { setTimeout } from 'node:timers/promises'
import { loadReplica } from '../../../node/config/config.ts'
import { readHandedOver, removeHandedOver } from '../../../base/platform/files/handed-over.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { nodeHost } from '../../../base/platform/host.ts'
import type { Copy, CopyState, Done } from '../../../store/replica/database.ts'
import { PostgresDatabase } from '../../../store/replica/postgres.ts'
import { call, type Procedure, promiseOf } from '../../../store/replica/procedure.ts'
import { leaseMs } from '../../../store/replica/replicator.ts'
import { confirm } from '../../support/confirm.ts'
import type { CommonFlags } from '../../support/flags.ts'
import { CliError, Exit, note, type Io } from '../../support/io.ts'
import { readTextFile } from '../../support/read-file.ts'
import { bytesText, escapeControls } from '../../support/text.ts'
import { silentLog } from '../../../admin/api/log-level.ts'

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
export async function withCopy(flags: CommonFlags, io: Io, use: (copy: OpenCopy) => Promise<void>): Promise<void> {
  const { replica, data } = loadReplica({ flags, env: io.env, readFile: readTextFile })
  if (!replica)
    throw new CliError(
      Exit.config,
      flags.config !== undefined
        ? `no replica is configured in ${flags.config}`
        : 'no replica is configured: specify the configuration file with --config, or set GODWIT_REPLICA',
    )
  const { node } = replica
  const title = escapeControls(`replica of ${node} in ${replica.url} (schema ${replica.schema})`)
  const database = new PostgresDatabase(replica, nodeHost(silentLog))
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
  } catch (error) {
    throw new CliError(Exit.failure, `the replica cannot be used: ${escapeControls((error as Error).message)}`)
  }
}

/** `godwit replica rm`. */
export function remove(flags: CommonFlags, io: Io): Promise<void> {
  return withCopy(flags, io, async (open) => {
    const { node, files, history = [] } = await unusedCopy(open)
    const size = bytesText(files.reduce((sum, file) => sum + file.size, 0))
    await confirm(io, `Delete the ${open.title} (${size})?`, flags.yes ?? false)
    // A broker may have started during the question.
    await unusedCopy(open)
    await promiseOf(ask((done) => open.database.remove(node, done)))
    // The operator has given up what a stand-in has added, so the node may start from its directory.
    const branch = attempt(() => readHandedOver(open.data))?.branch
    if (history.some(({ id }) => id === branch)) removeHandedOver(open.data)
    note(io, `deleted the ${open.title}`)
  })
}

/** The length of the lease shows whether its broker serves, has stopped, or starts. @throws CliError */
async function unusedCopy({ read, title }: OpenCopy): Promise<Copy> {
  const isShort = ({ leaseLeftMs }: Copy): boolean => leaseLeftMs > 0 && leaseLeftMs <= leaseMs.serving
  let copy = await read()
  // A short lease is soon renewed, or ends.
  for (const { commit } = copy; isShort(copy) && copy.commit === commit; copy = await read()) await setTimeout(100)
  if (!isShort(copy) && copy.leaseLeftMs <= leaseMs.stopped) return copy
  const advice =
    copy.standIn === undefined
      ? `stop its broker first${isShort(copy) ? '' : '; after a failed start, wait 30 seconds'}`
      : escapeControls(`stop its stand-in on ${copy.standIn} first, with godwit cluster leave --node ${copy.node}`)
  throw new CliError(Exit.refused, `the ${title} is in use: ${advice}`)
}
