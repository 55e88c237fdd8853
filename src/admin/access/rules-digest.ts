import { fingerprint } from '../../base/platform/fingerprint.ts'
import { sectionsText } from '../api/configuration.ts'

/** The rules are paged through, and a large file would be hashed for each page. */
const digests = new WeakMap<object, string>()

/** Tells a command whether a broker has loaded the `permissions` that a file has now. @param written the file's content, parsed */
export function rulesDigest(written: unknown): string {
  const key = Object(written) as object
  return digests.getOrInsertComputed(key, () => fingerprint(sectionsText(key, ['permissions'])))
}
