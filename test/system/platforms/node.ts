import { copyFileSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { temporary } from '../../support/program.ts'
import { cache, outputOf } from './support.ts'

/** The Debian packages with the libraries that the binaries from nodejs.org load. */
export const nodeLibraries = ['libatomic1', 'libc6', 'libgcc-s1', 'libstdc++6']

/**
 * Returns a directory with `bin/node` and `LICENSE`, which is downloaded once. Debian's Node.js is too old for godwit, so this uses
 * the npm package that repackages the release from nodejs.org.
 */
export async function nodeRelease(cpu: string, version: string): Promise<string> {
  const folder = join(cache, `node-v${version}-linux-${cpu}`)
  if (existsSync(folder)) return folder

  mkdirSync(cache, { recursive: true })
  const unfinished = mkdtempSync(`${folder}.unfinished-`)
  const options = { cwd: unfinished }
  const tarball = await outputOf('npm', ['pack', '--loglevel=error', `node-linux-${cpu}@${version}`], options)
  await outputOf('tar', ['-xf', tarball.trim(), 'package/bin/node', 'package/LICENSE'], options)
  if (!existsSync(folder)) renameSync(join(unfinished, 'package'), folder)
  rmSync(unfinished, { recursive: true })
  return folder
}

/**
 * Returns a PATH with which deploy/debian/build.sh bundles the Node.js that runs the tests. The script needs the licence beside the
 * binary, where some installations lack it.
 */
export function packagingPath(): string {
  const path = process.env.PATH ?? ''
  if (existsSync(join(process.execPath, '../../LICENSE'))) return path

  const prefix = temporary()
  mkdirSync(join(prefix, 'bin'))
  copyFileSync(process.execPath, join(prefix, 'bin/node'))
  writeFileSync(join(prefix, 'LICENSE'), 'A placeholder in a package that only a test installs.\n')
  return join(prefix, 'bin') + delimiter + path
}
