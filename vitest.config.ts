import { availableParallelism } from 'node:os'
import { relative, resolve } from 'node:path'
import { defineConfig } from 'vitest/config'
import { BaseSequencer, parseCLI, type TestSpecification } from 'vitest/node'
import { modulesIn } from './test/support/imports.ts'
import { size } from './test/support/size.ts'
import { hasMark, isFast, suiteNames, suiteOf, suites, tagSizes } from './test/support/suites.ts'
import { pollTimeoutMs, testTimeoutMs } from './test/support/timeouts.ts'

const selectedSuites = (process.env.TEST_SUITE ?? 'core').split(',')
for (const name of selectedSuites)
  if (!suiteNames.includes(name))
    throw new Error(`TEST_SUITE must list some of ${suiteNames.join(', ')}, not "${name}"`)

// Node.js takes 0.2 s to read these certificates at each start. Only npm needs them, and test/support/program.ts passes them to it.
if (process.env.NODE_EXTRA_CA_CERTS !== undefined && !selectedSuites.includes('platforms')) {
  process.env.TEST_NPM_CA_CERTS = process.env.NODE_EXTRA_CA_CERTS
  delete process.env.NODE_EXTRA_CA_CERTS
}

const files = modulesIn('test').filter((file) => file.endsWith('.test.ts'))

/** The files, folders and other parts of paths on the command line. */
const filters = parseCLI(['vitest', ...process.argv.slice(2)], { allowUnknownOptions: true }).filter.map((filter) =>
  relative(import.meta.dirname, resolve(import.meta.dirname, filter.replace(/:\d+$/, ''))),
)
const isNamed = (part: string): boolean => filters.some((filter) => filter.includes(part))
const isSelected = (file: string): boolean => filters.some((filter) => file.includes(filter))
const hasOption = (name: string): boolean => process.argv.some((word) => word.startsWith(name))

/** Whether the suite of a file is selected, or the command line names the part of the path that decides the suite. */
function isInSelectedSuite(file: string): boolean {
  const suite = suiteOf(file)
  return selectedSuites.includes(suite) || (suites[suite] ?? []).some((part) => file.includes(part) && isNamed(part))
}

function shouldRun(file: string): boolean {
  if (!isInSelectedSuite(file)) return false
  if (isSelected(file)) return true
  // All tests of such a file have the tag `full`, so a smaller size would import it for nothing.
  if (hasMark(file, 'full')) return tagSizes.full.includes(size)
  return size !== 'short' || isFast(file)
}

const excluded = files.filter((file) => !shouldRun(file))

/** In the size `short`, a file that the command line names runs with all its tests. */
const tags = Object.entries(tagSizes).map(([name, sizes]) => ({
  name,
  skip: !sizes.includes(size) && !(size === 'short' && isNamed('.test.ts')),
}))

/** Ends the output of `npm test`, so that nobody takes the fast tests for all. */
const fastOnlyNote = {
  onTestRunEnd: () => void process.stdout.write('These were the fast tests. .ci/run runs all: see test/README.md.\n'),
}

/** Vitest starts with the largest files. These are small but slow, so start them first to keep all cores busy until the end. */
const longest = ['.long.test.ts', ...files.filter((file) => hasMark(file, 'first'))]

/**
 * Files that run in their own process, because they measure its memory, modify classes that other tests use, or start programs.
 * All other files share one process per core, which loads each module once. Helpers therefore clean up with `onTestFinished`: an
 * `afterEach` at the top level of a module would only run for the first file that imports it.
 */
const alone = [
  'test/**/*.long.test.ts',
  'test/**/*mutants.test.ts',
  'test/system/{faults,interop,net,platforms,postgres,process,ui}/**/*.test.ts',
  ...files.filter((file) => hasMark(file, 'alone')),
]

/** Simulations all modify the same classes, so they share processes only with each other. */
const simulations = ['test/sim/**/*.test.ts']

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLong = ({ moduleId }: TestSpecification): boolean => longest.some((end) => moduleId.endsWith(end))
    const sorted = await super.sort(files)
    return [...sorted.filter(isLong), ...sorted.filter((file) => !isLong(file))]
  }
}

export default defineConfig({
  test: {
    testTimeout: testTimeoutMs,
    hookTimeout: testTimeoutMs,
    expect: { poll: { timeout: pollTimeoutMs } },
    slowTestThreshold: 10_000,
    setupFiles: ['test/support/setup.ts'],
    tags,
    provide: { skippedTags: tags.filter(({ skip }) => skip).map(({ name }) => name) },
    ...(process.env.npm_lifecycle_event === 'test' &&
      size === 'short' &&
      filters.length === 0 && {
        reporters: ['default', fastOnlyNote],
      }),
    pool: 'forks',
    // Node imports the modules itself. Vite's module runner loads them several times more slowly, and turns each use of an import
    // into a function call. Only coverage reports need it.
    experimental: { viteModuleRunner: hasOption('--coverage'), nodeLoader: false },
    execArgv: [
      `--import=${new URL('test/support/typescript.mjs', import.meta.url).href}`,
      // Simulations create much garbage, which costs less time in a large young generation.
      '--min-semi-space-size=32',
      '--max-semi-space-size=32',
      // All cores are busy, so helper threads only add work.
      '--single-threaded-gc',
      // A compiler thread keeps the objects of the function that it optimizes alive, which tests of memory would report as a leak.
      '--no-concurrent-recompilation',
      // Most code runs too briefly to regain the time that V8 spends on inlining it.
      '--no-turbo-inlining',
    ],
    // Tests also wait for sockets and disks, so one worker more than there are cores keeps all of them busy.
    // The projects inherit this value, and would prefer it to that of the command line.
    ...(!hasOption('--maxWorkers') && { maxWorkers: availableParallelism() + 1 }),
    sequence: { sequencer: LongestFirst },
    projects: [
      { extends: true, test: { name: 'alone', include: alone, exclude: excluded } },
      {
        extends: true,
        test: { name: 'simulations', include: simulations, exclude: [...excluded, ...alone], isolate: false },
      },
      {
        extends: true,
        test: {
          name: 'shared',
          include: ['test/**/*.test.ts'],
          exclude: [...excluded, ...alone, ...simulations],
          isolate: false,
        },
      },
    ],
  },
})
