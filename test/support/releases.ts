import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { cpSync, existsSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { root, run, temporary } from './program.ts'

/** 0.9.0, which writes store format 13. It is the only release from which a rolling upgrade must work. */
export const previousRelease = '20439e492'

/** 0.8.0, which stores rollouts in an older form. Its nodes are rejected. */
export const release080 = '30d1013cf'

/** 0.7.0, whose data directories and replicas this release must still open. */
export const format12Release = '8148f6cd'

/** A shallow clone or an archive does not have the commits of releases. */
export function hasRelease(release: string): boolean {
  return spawnSync('git', ['cat-file', '-e', `${release}^{commit}`], { cwd: root }).status === 0
}

/** Compiles the release from the history of the repository, once for all tests. @returns its `main.js` */
export async function buildRelease(release: string): Promise<string> {
  const kept = join(root, 'node_modules/.cache/releases', release)
  if (!existsSync(kept)) {
    const [folder, partial] = [await compile(release), `${kept}-${randomUUID()}`]
    for (const name of ['dist', 'package.json']) cpSync(join(folder, name), join(partial, name), { recursive: true })
    try {
      renameSync(partial, kept)
    } catch (fault) {
      rmSync(partial, { recursive: true })
      // Another process may have built the same release.
      if (!existsSync(kept)) throw fault
    }
  }
  return join(kept, 'dist/main.js')
}

/** @returns a temporary folder with the release and its `dist` */
async function compile(release: string): Promise<string> {
  const folder = temporary()
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
  const archive = join(folder, 'release.tar')
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  for (const [command, ...args] of [
    ['git', 'archive', '-o', archive, release, 'src', 'package.json', 'tsconfig.json', 'tsconfig.build.json'],
    ['tar', '-xf', archive, '-C', folder],
    [process.execPath, compiler, '-p', join(folder, 'tsconfig.build.json'), '--noCheck', '--declaration', 'false'],
  ])
    expect(await run(command!, args)).toMatchObject({ code: 0 })
  return folder
}
