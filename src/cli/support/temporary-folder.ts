import { mkdtempDisposableSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CliError, Exit } from './io.ts'

/**
 * Creates a private folder, which the caller removes.
 * @throws CliError with the remedy, for example in a container whose root is read-only
 */
export function createTemporaryFolder(prefix: string): Disposable & { readonly path: string } {
  try {
    return mkdtempDisposableSync(join(tmpdir(), prefix))
  } catch (error) {
    const remedy = 'Set TMPDIR to a writable directory; in a container, mount a volume at /tmp'
    throw new CliError(Exit.failure, `cannot create a temporary directory: ${(error as Error).message}. ${remedy}`)
  }
}
