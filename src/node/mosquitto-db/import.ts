import type { Config } from '../config/config.ts'
import type { Host } from '../../base/host.ts'
import { TopicTable } from '../../base/message/topic.ts'
import { DataFolderError } from '../../base/platform/files/data-folder.ts'
import { isSystemError } from '../../base/platform/files/file-system.ts'
import { type FileBytes, ImportFolder, openFileBytes } from '../../base/platform/files/import-files.ts'
import { type DiskStore, openDiskStore } from '../../store/disk-store.ts'
import { isClockSet } from '../../store/store-time.ts'
import { MosquittoFile, UnknownFormatError } from './format.ts'
import { importObstacle, skippedImport } from './skipped.ts'
import { MosquittoTransfer, remarks } from './transfer.ts'

export interface ImportOptions {
  readonly config: Config
  readonly host: Host
  readonly storeId: number
  /** Import what can be read from a damaged file. */
  readonly importsDamaged: boolean
}

export class ImportRefusal extends Error {}

/**
 * Imports a mosquitto.db if the data directory, which the caller has locked, has no store yet.
 * @returns makes the directory empty again, after its store is closed; undefined if it had a store
 * @throws DataFolderError; nothing is imported then
 */
export async function importMosquittoDb(file: string, options: ImportOptions): Promise<(() => void) | undefined> {
  const { config, host } = options
  const folder = new ImportFolder(config.data)
  const skipped = skippedImport(config)
  if (skipped) host.log.warn({ file, data: config.data, advice: skipped.advice }, skipped.message)
  if (folder.hasStore) return undefined
  let bytes: FileBytes | undefined
  try {
    folder.clear()
    bytes = openFileBytes(file)
    if (bytes) await transfer(file, bytes, folder, options)
    else host.log.info({ file }, 'there is no mosquitto.db to import')
  } catch (error) {
    if (!(error instanceof ImportRefusal || error instanceof UnknownFormatError || isSystemError(error))) throw error
    folder.clear()
    const isDenied = (error as NodeJS.ErrnoException).code === 'EACCES'
    const advice = isDenied ? 'Run godwit as the Mosquitto user' : 'To start without its contents, rename the file'
    const message = `${file} cannot be imported: ${error.message}. ${advice}`
    throw new DataFolderError('unusable', message, error)
  } finally {
    bytes?.close()
  }
  // A replica may have restored the store, and other nodes may know it.
  return config.replica || config.cluster ? undefined : () => folder.clear()
}

async function transfer(file: string, bytes: FileBytes, folder: ImportFolder, options: ImportOptions): Promise<void> {
  const { config, host, storeId } = options
  const { clock, log } = host
  const obstacle = importObstacle(config)
  if (obstacle !== undefined) throw new ImportRefusal(obstacle)
  const source = new MosquittoFile(bytes)
  log.info({ file, bytes: bytes.size }, 'importing mosquitto.db')
  const disk = folder.begin('start')
  const { store } = openDiskStore({ ...config.store, disk, clock, log, storeId, topics: new TopicTable() })
  const wallMs = isClockSet(clock.wall()) ? clock.wall() : bytes.modifiedMs
  const transfer = new MosquittoTransfer(source, store, host, config, wallMs)
  await writeAll(store, transfer.run())
  const { count, first } = source.damage
  const { retained, sessions, subscriptions, queued, forBridges } = transfer.counts
  if (count > 0 && !options.importsDamaged)
    throw new ImportRefusal(
      `it is damaged in ${count === 1 ? 'one place' : `${count} places`} (${first.join('; ')}). ` +
        `These could be read: ${retained} retained messages, ${sessions} sessions, ${subscriptions} subscriptions, ` +
        `${queued + forBridges} queued messages. To import them, start once with --import-damaged`,
    )
  folder.commit(bytes.version)
  log.info({ file, ...transfer.counts }, 'imported mosquitto.db')
  if (count > 0) log.warn({ count, first }, 'skipped the damaged parts of mosquitto.db')
  for (const [kind, count] of Object.entries(transfer.remarks))
    if (count > 0) log.warn({ count }, remarks[kind as keyof typeof remarks])
}

/** Runs the steps as fast as the disk takes their records, and closes the store. */
export async function writeAll(
  store: DiskStore,
  steps: Generator<void, void> | AsyncGenerator<void, void>,
): Promise<void> {
  const failed = new Promise<never>((_, reject) => {
    store.onFailure((error) => reject(new ImportRefusal(`the disk has failed (${error.message})`)))
    store.onProgress(() => store.stalled && reject(new ImportRefusal('the disk that holds the data directory is full')))
  })
  // The disk may fail while a step waits for its source. The next sync reports it.
  failed.catch(() => {})
  const synced = (): Promise<void> =>
    Promise.race([failed, new Promise<void>((resolve) => store.whenDurable(store.sync(), resolve))])
  try {
    while (!(await steps.next()).done) await synced()
    await synced()
  } catch (error) {
    await store.close().catch(() => {})
    throw error
  }
  await store.close()
}
