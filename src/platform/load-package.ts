import { createRequire } from 'node:module'

/** Loads a package on first use, for callers that cannot wait for `import()`. */
export function loadPackage(name: string): unknown {
  return createRequire(import.meta.url)(name)
}
