import { realpathSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { chmodHint } from '../../../base/platform/files/file-access.ts'
import { isWindows } from '../../../base/platform/files/file-system.ts'
import { attempt } from '../../../base/util/attempt.ts'
import type { Config } from '../../../node/config/config.ts'
import { besideFile } from '../../../node/config/files.ts'
import type { Problem } from '../../../node/config/problem.ts'
import { settingsWithSecrets, withoutSecret } from '../../../node/config/settings.ts'

/** The keys that name a file with secrets, whose mode does not stop a start. `auth.jwt.key` is a public key. */
const secretFileKey = /^(?!auth\.jwt\.).*\.(key|psk\.file|password_file)$/

/** Warnings for secrets that every user of the machine can read: in the configuration itself, and in the files that it names. */
export function readableSecrets(config: Config): Problem[] {
  const { file } = config
  if (!file || isWindows()) return []
  const keyByFile = new Map<string, string>()
  // Only a mosquitto.conf includes other files, which the sources with lines tell apart.
  for (const setting of settingsWithSecrets(config, { flags: {}, env: {} }, file.converted !== undefined)) {
    const { key, value, source } = setting
    if (secretFileKey.test(key) && typeof value === 'string') keyByFile.set(besideFile(file.name, value), key)
    if (!isDeepStrictEqual(withoutSecret(setting), setting)) keyByFile.set(source.replace(/:\d+$/, ''), key)
  }
  return [...keyByFile]
    .filter(([path]) => attempt(() => isReadableByEverybody(path)))
    .map(([source, key]) => ({
      source,
      message: `every user of this machine can read this file, which has the secret of ${key}: ${chmodHint(source)}`,
    }))
}

/** certbot leaves its keys readable inside a closed directory, so the directories count too. */
function isReadableByEverybody(file: string): boolean {
  const real = realpathSync(file)
  const stats = statSync(real)
  if (!stats.isFile() || (stats.mode & 0o004) === 0) return false
  for (let path = real; path !== dirname(path); path = dirname(path))
    if ((statSync(dirname(path)).mode & 0o001) === 0) return false
  return true
}
