import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeIdentity } from '../../../base/platform/files/data-folder.ts'
import { createFolder, ifPresent } from '../../../base/platform/files/file-system.ts'
import { NodeDisk } from '../../../base/platform/files/node-disk.ts'
import { removeFolder } from '../../../base/platform/files/replicated-folder.ts'
import { type Copy, ReplicaError } from '../../../store/replica/database.ts'
import { promiseOf } from '../../../store/replica/procedure.ts'
import { type ReadChunks, RestoredFiles } from '../../../store/replica/restore.ts'
import { firstLsnOf } from '../../../store/replica/watched-disk.ts'
import { format } from '../../../base/platform/files/store-format.ts'
import type { CommonFlags } from '../../support/flags.ts'
import { inspectStore } from '../backup/verify.ts'
import { withFileFaults } from '../../support/errors.ts'
import { CliError, Exit, interruptible, note, type Io } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { createTemporaryFolder } from '../../support/temporary-folder.ts'
import { bytesText, escapeControls, plural } from '../../support/text.ts'
import { ask, type OpenCopy, withCopy } from './copy.ts'

const maxAttempts = 10

/** `godwit replica verify`. */
export function verify(flags: CommonFlags, io: Io): Promise<void> {
  return withCopy(flags, io, (open) =>
    withFileFaults(`verify the replica in ${tmpdir()}`, async () => {
      using folder = createTemporaryFolder('godwit-replica-')
      await interruptible(io, verifyIn(folder.path, open, flags, io))
    }),
  )
}

async function verifyIn(folder: string, open: OpenCopy, { json }: CommonFlags, io: Io): Promise<void> {
  const restored = join(folder, 'data')
  const { copy, gap } = await restore(open, restored)
  const { damage: found, ...content } = gap === undefined ? await inspectStore(folder) : { damage: [gap] }
  const { comparedBytes, differences } = compareLogs(
    gap === undefined ? copy : { ...copy, files: [] },
    restored,
    open.data,
  )
  const damage = [...found, ...differences]
  const { node, epoch, isCurrent: current } = copy
  const sound = damage.length === 0
  if (json) printRecord(io, { node, epoch, sound, current, ...content, comparedBytes, damage })
  else for (const line of damage) note(io, line)
  if (!sound)
    throw new CliError(
      Exit.failure,
      `the ${open.title} is damaged or differs from the data directory; if the data directory is intact, run godwit replica rebuild`,
    )
  if (!current)
    throw new CliError(
      Exit.failure,
      `the ${open.title} is intact but out of date: it may be missing acknowledged messages`,
    )
  if (json) return
  const compared =
    comparedBytes > 0
      ? `${bytesText(comparedBytes)} of its log were compared with ${open.data} and match`
      : `it was not compared: ${open.data} does not contain its log`
  io.stdout.write(`the ${open.title} is intact: ${plural(copy.files.length, 'file')}\n${escapeControls(compared)}\n`)
}

/** Starts again when the broker has deleted a file meanwhile. `gap`: why the copy cannot be restored. */
async function restore({ database, read, title }: OpenCopy, target: string): Promise<{ copy: Copy; gap?: string }> {
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const copy = await read()
    if (copy.format > format)
      throw new CliError(
        Exit.data,
        `the ${title} was written by a newer version (format ${copy.format}): use that version`,
      )
    if (copy.files.length === 0) throw new CliError(Exit.failure, `the ${title} is not complete yet`)
    removeFolder(target)
    createFolder(target)
    writeIdentity(target, copy.storeId)
    let reading: string | undefined
    const chunks: ReadChunks = (file, after) => ask((done) => database.chunks(copy.node, (reading = file), after, done))
    try {
      await promiseOf(new RestoredFiles(new NodeDisk(target)).complete(copy, chunks))
      return { copy }
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error
      if (reading === undefined || (await read()).files.some(({ id }) => id === reading))
        return { copy, gap: error.message }
    }
  }
  throw new CliError(
    Exit.failure,
    `the ${title} changed during each of ${maxAttempts} attempts: try again when the load is lower`,
  )
}

/** Only the synced part of the log must be equal, and only in the folder that the copy follows. */
function compareLogs(copy: Copy, restored: string, data: string): { comparedBytes: number; differences: string[] } {
  const result = { comparedBytes: 0, differences: [] as string[] }
  if (ifPresent(() => readFileSync(join(data, 'replica-id'), 'utf8').trim()) !== copy.folder) return result
  for (const { name, size } of copy.files) {
    const bytes = Math.min(size, copy.synced - (firstLsnOf(name) ?? copy.synced))
    const local = bytes > 0 ? ifPresent(() => readFileSync(join(data, name))) : undefined
    if (local === undefined) continue
    result.comparedBytes += bytes
    if (!local.subarray(0, bytes).equals(readFileSync(join(restored, name)).subarray(0, bytes)))
      result.differences.push(`${name} differs from the file in ${data}`)
  }
  return result
}
