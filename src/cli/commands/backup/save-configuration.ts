import { hash } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute, join, relative, resolve, sep } from 'node:path'
import { faultText } from '../../../node/config/files.ts'
import { readConfigPath } from '../../../base/platform/files/config-path.ts'
import { createFolder, sync } from '../../../base/platform/files/file-system.ts'
import type { Io } from '../../support/io.ts'
import { type ConfigurationFile, copyOf, type SavedConfiguration } from './manifest.ts'
import { isRegularFile, namedFiles } from './named-files.ts'

/**
 * Copies the configuration of the broker of `data`, and the files that it names, into a backup. A file that cannot be read does
 * not prevent the backup of the store.
 * @param given the value of `--config`
 */
export function saveConfiguration(
  backup: string,
  data: string,
  given: string | undefined,
  env: Io['env'],
): SavedConfiguration {
  const source = given ?? readConfigPath(data) ?? (env['GODWIT_CONFIG'] || undefined)
  const named = source === undefined ? undefined : namedFiles(resolve(source))
  const files: ConfigurationFile[] = []
  const missing: string[] = []
  for (const path of named?.plain ?? []) {
    const content = contentOf(path)
    if (typeof content === 'string') missing.push(`${path}: ${content}`)
    else files.push(save(backup, path, dirname(resolve(source!)), content))
  }
  if (named?.isComplete === false)
    missing.push(`the files that ${resolve(source!)} references: see godwit config check`)
  const cluster = env['GODWIT_CLUSTER_DIRECTORY'] || named?.clusterDirectory
  const variables = Object.keys(env).filter((name) => /^GODWIT_(?!(DATA|CONFIG)$)/.test(name) && env[name])
  const leftOut = [
    ...(named?.secret ?? []),
    ...(cluster || existsSync(join(data, 'cluster'))
      ? [`the cluster key, in ${cluster || 'the directory created by godwit cluster init'}`]
      : []),
    `the startup options and environment variables${variables.length > 0 ? `, such as ${variables.sort().join(', ')}` : ''}`,
  ]
  return { files, missing, leftOut }
}

/** @returns the reason if it cannot be read */
function contentOf(path: string): Buffer | string {
  try {
    return isRegularFile(path) ? readFileSync(path) : 'it is not a regular file'
  } catch (error) {
    return faultText(error)
  }
}

function save(backup: string, path: string, folder: string, content: Buffer): ConfigurationFile {
  const inFolder = relative(folder, path)
  const isBeside = !isAbsolute(inFolder) && inFolder.split(sep)[0] !== '..'
  const parts = isBeside ? inFolder.split(sep) : path.replace(/^(\w):/, '$1').split(sep)
  const name = parts.filter((part) => part !== '').join('/')
  const file = { name, isBeside, path, sha256: hash('sha256', content) }
  const copy = resolve(copyOf(backup, file))
  createFolder(dirname(copy))
  writeFileSync(copy, content, { mode: 0o600, flag: 'wx', flush: true })
  sync(dirname(copy))
  return file
}
