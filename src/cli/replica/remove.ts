import { setTimeout } from 'node:timers/promises'
import type { Copy } from '../../replica/database.ts'
import { promiseOf } from '../../replica/procedure.ts'
import { leaseMs } from '../../replica/replicator.ts'
import { confirm } from '../confirm.ts'
import { CliError, Exit, type Io, note } from '../io.ts'
import { bytesText } from '../text.ts'
import { escapeControls } from '../terminal.ts'
import { ask, type CopyFlags, type OpenCopy, withCopy } from './copy.ts'

/** `godwit replica rm`. */
export function remove(flags: CopyFlags, io: Io): Promise<void> {
  return withCopy(flags, io, async (open) => {
    const { node, files } = await unusedCopy(open)
    const size = bytesText(files.reduce((sum, file) => sum + file.size, 0))
    await confirm(io, `Delete the ${open.title}, with ${size}?`, flags.yes ?? false)
    // A broker may have started during the question.
    await unusedCopy(open)
    await promiseOf(ask((done) => open.database.remove(node, done)))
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
      : escapeControls(`end its stand-in on ${copy.standIn} first, with godwit cluster leave --node ${copy.node}`)
  throw new CliError(Exit.refused, `the ${title} is being written: ${advice}`)
}
