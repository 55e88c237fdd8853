// Which tests run when. test/README.md describes the choice, and test/repo/gates.test.ts checks that each test runs before a release.
import { importsAny, sourceOf } from './imports.ts'

/** The parts of a path that put a file into a suite. All other files are in `core`. */
export const suites: Record<string, readonly string[]> = {
  peers: ['test/system/interop', 'test/system/faults'],
  ui: ['test/system/ui'],
  net: ['test/system/net'],
  replica: ['test/system/postgres'],
  platforms: ['test/system/platforms'],
  long: ['.long.test', 'mutants.test'],
}

export const suiteNames = ['core', ...Object.keys(suites)]

/** The values of TEST_SIZE with which the tests of each tag run. Vitest refuses other tags. */
export const tagSizes: Record<'slow' | 'full', readonly string[]> = { slow: ['medium', 'full'], full: ['full'] }

/** @param file the path from the root of the repository */
export function suiteOf(file: string): string {
  return Object.keys(suites).find((name) => suites[name]!.some((part) => file.includes(part))) ?? 'core'
}

/** Whether the line `// @run …` of a file has the word. */
export function hasMark(file: string, word: 'slow' | 'full' | 'alone' | 'first'): boolean {
  return new RegExp(`^// @run .*\\b${word}\\b`, 'm').test(sourceOf(file))
}

/** The modules with which a test runs a whole node: in its own process, or in a simulated one. */
export const wholeNodes = [
  'src/index.ts',
  'src/cli/program.ts',
  'src/library/aedes/index.ts',
  'src/library/testing/index.ts',
  'src/node/node.ts',
  'test/sim/process.ts',
]

/** The tests that list all routes, commands, metrics, bundles or pages. A change in any folder can outdate them. */
export const listTests = [
  'test/admin/body.test.ts',
  'test/admin/contract.test.ts',
  'test/admin/people/access.test.ts',
  'test/admin/read-scope.test.ts',
  'test/cli/program.test.ts',
  'test/docs/docs.test.ts',
  'test/repo/architecture.test.ts',
  'test/repo/bench.test.ts',
  'test/repo/deploy.test.ts',
  'test/repo/package.test.ts',
  'test/repo/sbom.test.ts',
  'test/system/process/loading.test.ts',
]

/**
 * Whether `npm test` runs a file of a selected suite. Of the core tests, it runs the clauses of the standard, the smoke tests, the lists,
 * and the unit tests, which import no whole node.
 */
export function isFast(file: string): boolean {
  if (hasMark(file, 'slow')) return false
  if (suiteOf(file) !== 'core') return true
  if (file.startsWith('test/conformance/') || file === 'test/system/smoke.test.ts' || listTests.includes(file))
    return true
  return !/^test\/(docs|repo|sim|system)\//.test(file) && !importsAny(file, wholeNodes)
}
