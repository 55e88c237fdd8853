import { type Config, loadConfig } from '../../../node/config/config.ts'
import { type ParsedFile, parseFile } from '../../../node/config/file.ts'
import type { Flags } from '../../../node/config/overrides.ts'
import { ConfigError, type Problem } from '../../../node/config/problem.ts'
import { readText } from '../../../base/platform/files/read-file.ts'
import { availableMemory } from '../../../base/platform/process/memory.ts'
import { CliError, Exit, type Io } from '../../support/io.ts'
import { readWith, recordingReaders } from '../../support/read-file.ts'

/** Loads a configuration as `godwit start` does, for a command that does not use its data directory. @throws ConfigError */
export function loadAsStart(flags: Flags, env: Io['env']): Config {
  return loadWithPaths(flags, { env, containsStore: () => false }).config
}

/** `loadAsStart`, with the checks of the data directory and the paths of the files that it has read. @throws ConfigError */
export function loadWithPaths(
  flags: Flags,
  { env, containsStore }: Pick<Io, 'env' | 'containsStore'>,
): { config: Config; paths: readonly string[] } {
  const { readers, paths } = recordingReaders()
  return { config: loadConfig({ flags, env, ...readers, containsStore, memory: availableMemory() }), paths }
}

export interface ConfigFile extends ParsedFile {
  readonly text: string
}

/** Parses a configuration file without reading the files that it names, which may not exist yet. @throws CliError, ConfigError */
export function readConfigFile(source: string): ConfigFile {
  const text = readWith(source, readText, Exit.config)
  const problems: Problem[] = []
  const file = parseFile(source, text, problems)
  if (!file) throw new ConfigError(problems)
  return { ...file, text }
}

/** @throws CliError for a mosquitto.conf, which godwit never changes */
export function checkEditable({ source, notes }: ParsedFile): void {
  if (notes === undefined) return
  const advice = 'edit its acl_file, or create a YAML file with godwit config convert'
  throw new CliError(Exit.config, `${source} is a Mosquitto file, which godwit does not change: ${advice}`)
}
