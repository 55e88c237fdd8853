import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { extname, join, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Bytes } from '../../host.ts'

export interface PageFile {
  readonly type: string
  readonly body: Bytes
}

const types = new Map([
  ['.html', 'text/html; charset=utf-8'],
  ['.js', 'text/javascript; charset=utf-8'],
  ['.css', 'text/css; charset=utf-8'],
  ['.svg', 'image/svg+xml'],
  ['.png', 'image/png'],
  ['.ico', 'image/x-icon'],
])

/** The same from `src` and from `dist`. */
const builtFolder = (): string => fileURLToPath(new URL('../../../../dist/dashboard', import.meta.url))

/** The files of the dashboard by the paths of their URLs; none if it is not built. */
export function readPageFiles(folder = builtFolder()): ReadonlyMap<string, PageFile> {
  const files = new Map<string, PageFile>()
  if (!existsSync(folder)) return files
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const type = types.get(extname(name))
    const path = name === 'index.html' ? '/' : `/${name.replaceAll(sep, '/')}`
    if (type !== undefined) files.set(path, { type, body: readFileSync(join(folder, name)) })
  }
  return files
}
