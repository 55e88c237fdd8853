// After a node of a cluster has stopped or crashed, a stand-in continues its store in the replica. A start without that replica would
// serve the old state, and lose what the stand-in has acknowledged. So each successful start writes a file, which the stop updates.

import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseJson } from '../../util/attempt.ts'
import { oldHandoverName } from '../older-formats/replica-files.ts'
import { DataFolderError } from './data-folder.ts'
import { ifPresent, sync } from './file-system.ts'
import { shellWord } from './shell-word.ts'

export interface HandedOver {
  /** A hash of the replica's address, which can contain a password. */
  readonly addressHash: number
  /** `StoreReplica.branch` of the process that has written the file. */
  readonly branch: string
  /** The process has not recorded a stop. At the next start, this means that it has crashed. */
  readonly isRunning?: true
  /** `Replicator.finalCommit`. Undefined: the database has not confirmed the stop, or release 0.7.0 has stopped. */
  readonly commit?: number | undefined
}

const fileName = 'replica-handover'
export const handedOverNames = [fileName, oldHandoverName]

export function readHandedOver(data: string): HandedOver | undefined {
  const [text = ''] = handedOverNames.flatMap((name) => ifPresent(() => readFileSync(join(data, name), 'utf8')) ?? [])
  return parseJson(text) as HandedOver | undefined
}

export function writeHandedOver(data: string, handedOver: HandedOver): void {
  writeFileSync(join(data, fileName), JSON.stringify(handedOver), { mode: 0o600, flush: true })
  sync(data)
}

export function removeHandedOver(data: string): void {
  for (const name of handedOverNames) rmSync(join(data, name), { force: true })
}

export function otherReplicaError(data: string): DataFolderError {
  return new DataFolderError(
    'unusable',
    'the replica has changed since this node stopped, and may lack messages that another node has accepted for it. ' +
      'Start it with the previous database, or with a dump taken after the last node stopped. ' +
      `If both are lost, discard these messages with godwit replica forget --data ${shellWord(data)}`,
  )
}
