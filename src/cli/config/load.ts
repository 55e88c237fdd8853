import { type Config, loadConfig } from '../../config/config.ts'
import { type ParsedFile, parseFile } from '../../config/file.ts'
import type { Flags } from '../../config/overrides.ts'
import { ConfigError, type Problem } from '../../config/problem.ts'
import { readText } from '../../platform/files/read-file.ts'
import { availableMemory } from '../../platform/memory.ts'
import { Exit, type Io } from '../io.ts'
import { readTextFile, readTextPieces, readWith } from '../read-file.ts'

/** Loads a configuration as `godwit start` does. @throws ConfigError */
export function loadAsStart(flags: Flags, env: Io['env']): Config {
  return loadConfig({ flags, env, readFile: readTextFile, readPieces: readTextPieces, memory: availableMemory() })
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
