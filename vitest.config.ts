import { availableParallelism } from 'node:os'
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** CI sets SLOW=1. */
const runsSlow = process.env.SLOW === '1' || process.env.SEARCH === '1'

/** Files with searches, large loads or many processes. Single tests of this kind have the tag `slow`. */
const slow = [
  'test/abuse/15-fail-open.test.ts',
  'test/abuse/21-takeover.test.ts',
  'test/abuse/23-slow.test.ts',
  'test/admin/dashboard/live-feed.test.ts',
  'test/admin/openapi-fuzz.test.ts',
  'test/aedes/aedes.test.ts',
  'test/aedes/crash.test.ts',
  'test/cli/bench.test.ts',
  'test/cli/cluster/rotate-key.test.ts',
  'test/cli/messages-cluster.test.ts',
  'test/cli/three-nodes.test.ts',
  'test/clients/matrix.test.ts',
  'test/cluster/forwarding/faults.test.ts',
  'test/cluster/forwarding/forwarding.test.ts',
  'test/cluster/handover/handover.test.ts',
  'test/cluster/handover/kill.test.ts',
  'test/cluster/retained/replication.test.ts',
  'test/docs-programs.test.ts',
  'test/fuzz/found.test.ts',
  'test/process/admin.test.ts',
  'test/process/cluster-commands.test.ts',
  'test/process/cluster-messages.test.ts',
  'test/process/read-only.test.ts',
  'test/process/start.test.ts',
  'test/retain/retained-memory.test.ts',
  'test/sim/cluster/cluster.test.ts',
  'test/sim/replica/failover.test.ts',
  'test/sim/replica/seeds.test.ts',
  'test/sim/sources/sources.test.ts',
  'test/store/inspect/verify.test.ts',
  'test/store/index/index.test.ts',
  'test/store/inspect/offline.test.ts',
  'test/store/wal/wal-crash.test.ts',
]

// PEERS=1: tests that need Debian packages. SEARCH=1: long tests, such as mutation tests, fuzzing, large simulations and package
// installations. `npm run test:all` installs the packages and sets both.
// NET=1: tests in network namespaces, which need root (`npm run test:net`).
// test/postgres needs PostgreSQL, Patroni and etcd (`npm run test:replica`).
// test/ui needs Chromium (`npm run test:ui`, also part of `test:all`).
// A file that is named on the command line always runs.
const isNamed = (part: string): boolean => process.argv.some((word) => word.includes(part))
const isSelected = (file: string): boolean => isNamed(file) || process.argv.some((word) => file.includes(word))
const excluded = [
  ...(runsSlow ? [] : slow.filter((file) => !isSelected(file))),
  ...(process.env.PEERS === '1' ? [] : ['test/peers/**', 'test/faults/**']),
  ...(process.env.SEARCH === '1' || isNamed('mutants.test') ? [] : ['test/**/*mutants.test.ts']),
  ...(process.env.SEARCH === '1' || isNamed('.long.test') ? [] : ['test/**/*.long.test.ts']),
  ...(process.env.NET === '1' ? [] : ['test/net/**']),
  ...(process.env.PEERS === '1' || isNamed('test/ui') ? [] : ['test/ui/**']),
  ...(isNamed('test/postgres') ? [] : ['test/postgres/**']),
]
/** Vitest starts with the largest files. These are small but slow, so start them first to keep all cores busy until the end. */
const longest = [
  'test/faults/kill.test.ts',
  'test/faults/failing-disk.test.ts',
  'test/peers/paho.test.ts',
  'test/ui/appearance.test.ts',
  '.long.test.ts',
  'test/sim/cluster/cluster.test.ts',
  'test/sim/cluster/mutants.test.ts',
]

/**
 * Files that run in their own process, because they measure its memory, modify classes that other tests use, or start programs.
 * All other files share one process per core, which loads each module once. Helpers therefore clean up with `onTestFinished`: an
 * `afterEach` at the top level of a module would only run for the first file that imports it.
 */
const alone = [
  'test/**/*.long.test.ts',
  'test/**/*mutants.test.ts',
  'test/{faults,net,peers,postgres,process,ui}/**/*.test.ts',
  'test/abuse/23-slow.test.ts',
  'test/broker/idle-memory.test.ts',
  'test/cluster/transport/random-faults.test.ts',
  'test/mqtt/{connection,frame-decoder}.test.ts',
  'test/retain/retained-memory.test.ts',
]

/** Simulations all modify the same classes, so they share processes only with each other. */
const simulations = ['test/sim/**/*.test.ts']

/** Sizes of the searches without SEARCH=1, unless the environment has others. The tests have the full sizes as defaults. */
const shortSearches = {
  BROKER_SEEDS: runsSlow ? '200' : '50',
  GOSSIP_SEEDS: '300',
  MATRIX_CASES: runsSlow ? '100000' : '30000',
  MEMBERS_SEEDS: '3',
  RETAINED_SEEDS: '24',
  RIGHTS_CASES: runsSlow ? '50000' : '20000',
  STORE_SEEDS: runsSlow ? '48' : '24',
  TENANT_WORLDS: '8',
  TREE_RUNS: runsSlow ? '100' : '30',
}
if (process.env.SEARCH !== '1') for (const [name, size] of Object.entries(shortSearches)) process.env[name] ??= size

class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLong = ({ moduleId }: TestSpecification): boolean => longest.some((end) => moduleId.endsWith(end))
    const sorted = await super.sort(files)
    return [...sorted.filter(isLong), ...sorted.filter((file) => !isLong(file))]
  }
}

export default defineConfig({
  test: {
    // These only end tests that hang. Shared machines can be several times slower than usual.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 30_000 } },
    tags: [{ name: 'slow', skip: !runsSlow && !isNamed('.test.ts') }],
    pool: 'forks',
    // Node imports the modules itself. Vite's module runner loads them several times more slowly, and turns each use of an import
    // into a function call. Only coverage reports need it.
    experimental: { viteModuleRunner: isNamed('--coverage'), nodeLoader: false },
    execArgv: [
      `--import=${new URL('test/support/typescript.mjs', import.meta.url).href}`,
      // Simulations create much garbage, which costs less time in a large young generation.
      '--min-semi-space-size=32',
      '--max-semi-space-size=32',
      // All cores are busy, so helper threads only add work.
      '--single-threaded-gc',
      // Most code runs too briefly to regain the time that V8 spends on inlining it.
      '--no-turbo-inlining',
    ],
    // Tests also wait for sockets and disks, so one worker more than there are cores keeps all of them busy.
    maxWorkers: availableParallelism() + 1,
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
