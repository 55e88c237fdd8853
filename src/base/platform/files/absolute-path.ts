import { resolve } from 'node:path'

/** A path that another process can use, whatever its working directory. */
export function absolutePath(path: string): string {
  return resolve(path)
}
