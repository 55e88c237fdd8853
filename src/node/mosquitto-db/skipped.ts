import type { Config } from '../config/config.ts'
import { attempt } from '../../base/util/attempt.ts'
import { fileVersion, ImportFolder } from '../../base/platform/files/import-files.ts'

/** Why a start leaves out what mosquitto.db has now, if it does. */
export function skippedImport({ mosquittoDb, data }: Config): { message: string; advice: string } | undefined {
  const folder = new ImportFolder(data)
  if (mosquittoDb === undefined || !folder.hasStore) return undefined
  const version = fileVersion(mosquittoDb)
  const imported = attempt(() => folder.importedVersion())
  if (version === undefined || version === imported) return undefined
  const message =
    imported === undefined
      ? 'mosquitto.db was not imported, because the data directory was already in use'
      : 'mosquitto.db has changed since it was imported, and will not be imported again'
  return { message, advice: `to replace all of godwit's data with the file, remove ${data}` }
}

/** Why a start with this configuration refuses to import mosquitto.db, if it does. */
export function importObstacle({ replica, cluster }: Config): string | undefined {
  // An empty data directory means that the node is to be restored from its replica.
  if (replica) return 'start once without replica, which imports it'
  if (!cluster?.join.length) return undefined
  return (
    'this node joins a cluster, which would deliver the messages twice if another node has imported them. ' +
    'Remove mosquittoDb here, or, if no node has, start once without the cluster'
  )
}
