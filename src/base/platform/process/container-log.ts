import { fstatSync, statSync } from 'node:fs'
import { attempt } from '../../util/attempt.ts'

/**
 * Whether a descriptor is also the standard output of process 1, which a container runtime copies to its log.
 * The terminal of `docker exec` is another one. False if that cannot be seen, as on systems without `/proc`.
 */
export function isContainerLog(descriptor: number, outputOfInit = '/proc/1/fd/1'): boolean {
  const [own, ofInit] = [attempt(() => fstatSync(descriptor)), attempt(() => statSync(outputOfInit))]
  return own !== undefined && own.dev === ofInit?.dev && own.ino === ofInit.ino
}
