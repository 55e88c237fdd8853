import { resolve } from 'node:path'
import type { Disk } from '../../../base/host.ts'
import { TopicTable } from '../../../base/message/topic.ts'
import { openDataFolder } from '../../../base/platform/files/data-folder.ts'
import { ImportFolder } from '../../../base/platform/files/import-files.ts'
import { clock } from '../../../base/platform/host.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { AedesTransfer, remarks } from '../../../node/aedes-import/transfer.ts'
import type { Config } from '../../../node/config/config.ts'
import { ImportRefusal, writeAll } from '../../../node/mosquitto-db/import.ts'
import { openDiskStore } from '../../../store/disk-store.ts'
import { dataFault } from '../../support/errors.ts'
import { CliError, Exit, type Io, noteLines, warn } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { Progress } from '../../support/progress.ts'
import { countText, escapeControls, plural } from '../../support/text.ts'
import { loadWithPaths } from '../config/load.ts'
import type { StoreImportFlags } from '../store.ts'
import { AedesModule } from './aedes-source.ts'
import { silentLog } from '../../../admin/api/log-level.ts'

const notListed = [
  'sessions without subscriptions, unless they have a queue in LevelDB or Redis, or the module exports them in clientIds',
  'QoS 2 messages from clients that are waiting for PUBREL; if the client resends one, it is delivered twice',
]
const claimNote =
  'Aedes does not record which user owns a session, so each belongs to the first client that connects with its client ID.'
const runningNote =
  'Redis and MongoDB do not show an idle Aedes. If one is still running, stop it and import again into a new directory.'

/** Gives a new data directory the content of an Aedes persistence. @throws CliError; nothing is imported then */
export async function importStore({ aedes, config: file, data, json }: StoreImportFlags, io: Io): Promise<void> {
  const { config } = loadWithPaths(definedOnly({ config: file, data }), io)
  const obstacle = obstacleIn(config)
  if (obstacle !== undefined) throw new CliError(Exit.config, `nothing was imported: ${obstacle}`)
  const report = await importInto(config, aedes, io).catch((error: unknown) => {
    if (error instanceof ImportRefusal)
      throw new CliError(Exit.failure, `nothing was imported from ${aedes}: ${error.message}`)
    throw dataFault(config.data, error) ?? error
  })
  const { counts, warnings } = report
  const directory = resolve(config.data)
  if (json) return printRecord(io, { directory, ...counts, warnings, notListed })
  io.stdout.write(`Imported ${countsText(counts)} into ${escapeControls(directory)}.\n`)
  for (const warning of warnings) warn(io, warning)
  noteLines(
    io,
    `${runningNote}\n${claimNote}\nAedes cannot list these, so they are not imported:\n- ${notListed.join('\n- ')}`,
  )
}

function obstacleIn({ store, replica, cluster, auth }: Config): string | undefined {
  if (store === undefined) return 'the durability is memory, so this node has no data directory'
  // An empty data directory means that the node is to be restored from its replica.
  if (replica) return 'import and start once without replica, and add it afterwards'
  if (cluster?.join.length) return 'this node joins a cluster. Import on one node, before it joins'
  if (auth?.sameClientId === 'separate')
    return 'Aedes does not record which user owns a session, so no user could resume one while auth.sameClientId is separate'
  return undefined
}

async function importInto(config: Config, file: string, io: Io) {
  using progress = new Progress(io)
  const draft = new ImportFolder(config.data)
  const requireNoStore = (): void => {
    if (!draft.hasStore) return
    const advice = 'Specify a new directory with --data, or remove this one, which deletes all godwit data in it'
    throw new CliError(Exit.data, `nothing was imported: ${config.data} already has data. ${advice}`)
  }
  // Before it is opened, which would convert an older format, and again with the lock.
  requireNoStore()
  const folder = await openDataFolder(config.data, true)
  let source: AedesModule | undefined
  try {
    requireNoStore()
    draft.clear()
    // First, so that a start notices an interruption of any later step.
    const disk = draft.begin('command')
    source = await AedesModule.load(file)
    return await transferAll(source, draft, disk, folder.storeId, config, progress)
  } finally {
    if (!draft.hasStore) draft.clear()
    await folder.close()
    await source?.close()
  }
}

async function transferAll(
  source: AedesModule,
  draft: ImportFolder,
  disk: Disk,
  storeId: number,
  config: Config,
  progress: Progress,
) {
  let status = (): string => `listing sessions: ${countText(source.size)} found`
  progress.poll(() => status())
  await source.open()
  // The store logs only failures, which end the import with an error.
  const { store } = openDiskStore({ ...config.store, disk, clock, log: silentLog, storeId, topics: new TopicTable() })
  const transfer = new AedesTransfer(source, store, config.limits, clock)
  const { counts } = transfer
  status = () => `importing: ${countText(counts.sessions)} of ${countsText({ ...counts, sessions: source.size })}`
  await writeAll(store, transfer.run())
  // LevelDB creates a database at a mistyped path, and the directory would not take a second import.
  if (counts.sessions + counts.retained === 0)
    throw new ImportRefusal('the source has no sessions and no retained messages. Check its path or address')
  status = () => 'checking that the source has not changed'
  await source.verify()
  draft.commit('from Aedes')
  const warnings = Object.entries(transfer.remarks).flatMap(([kind, count]) =>
    count > 0 ? `${remarks[kind as keyof typeof remarks]} (${countText(count)})` : [],
  )
  return { counts, warnings }
}

function countsText({ sessions, subscriptions, queued, retained }: AedesTransfer['counts']): string {
  return (
    `${plural(sessions, 'session')}, ${plural(subscriptions, 'subscription')}, ` +
    `${plural(queued, 'queued message')} and ${plural(retained, 'retained message')}`
  )
}
