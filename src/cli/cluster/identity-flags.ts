import { Option } from 'commander'
import { isNodeName } from '../../platform/identity/cluster-names.ts'
import { flagParser, usageError } from '../flags.ts'
import type { Io } from '../io.ts'

export function directoryOption(): Option {
  return new Option('--cluster <directory>', 'directory of the cluster (default: GODWIT_CLUSTER_DIRECTORY)')
}

/** @throws CliError when neither the flag nor the environment names the cluster directory */
export function directoryOf(flag: string | undefined, { env }: Io): string {
  const path = flag ?? env['GODWIT_CLUSTER_DIRECTORY']
  if (!path) throw usageError('name the directory of the cluster: --cluster DIR (godwit cluster init creates it)')
  return path
}

export const nodeName = flagParser((text: string): string => {
  if (isNodeName(text)) return text
  throw new Error('A node name has up to 63 lowercase letters, digits and inner hyphens')
})
