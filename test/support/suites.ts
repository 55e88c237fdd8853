// The suites, kinds and tags of the tests. test/README.md describes them, and test/repo/gates.test.ts checks that each has a gate.
import { dependentsOf, importersAmong, modulesIn, sourceOf } from './imports.ts'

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
  'test/admin/api/releases.test.ts',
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

let usersOfNodes: Map<string, number> | undefined

/** Outside the folders that have a kind of their own, a test is a unit test unless it or one of its helpers imports a whole node. */
export function kindOf(file: string): string {
  if (file === 'test/system/smoke.test.ts') return 'smoke'
  if (listTests.includes(file)) return 'lists'
  const folder = /^test\/(conformance|docs|repo|sim|system)\//.exec(file)?.[1]
  if (folder !== undefined) return folder
  usersOfNodes ??= dependentsOf(wholeNodes, importersAmong(modulesIn('test')))
  return usersOfNodes.has(file) ? 'integration' : 'unit'
}

/** The kinds of tests that run in the size `short`. */
export const shortKinds = ['unit', 'conformance', 'smoke', 'lists']
