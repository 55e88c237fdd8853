// Runs randomized tests with more cases than `npm test`. When a test fails, it prints the seed that reproduces the failure.
import { runToEnd } from '../support/processes.mjs'

/**
 * Runs a test file.
 * @param options.variable environment variable for the number of cases: `short`, or `full` with --full
 * @param options.told pattern of additional figures in the output of the test
 */
function proof(row, name, file, unit, { variable = 'TEST_CASES', short, full, told }) {
  return {
    row,
    name,
    async run(asked) {
      const size = asked.full ? full : short
      const given = size === undefined ? { TEST_SIZE: 'full' } : { [variable]: String(size) }
      const words = Object.entries(given).map(([key, value]) => `${key}=${value}`)
      const command = ['npx', 'vitest', 'run', '--maxWorkers=1', ...file.split(' ')]
      const { code, stdout, stderr } = await runToEnd(1, command, asked.full ? 3600 : 60, given)
      if (code !== 0) process.stderr.write(stdout + stderr)
      const figure = code === 0 ? 0 : (/(\d+) failed/.exec(stdout)?.[1] ?? code)
      const of = size === undefined ? unit : `of ${size.toLocaleString('en')} ${unit}`
      const also = (told && told.exec(stderr + stdout)?.[0]) ?? ''
      return {
        figure,
        unit: ['failed', of, ...(also === '' ? [] : [also])].join(', '),
        limit: 0,
        ok: code === 0,
        command: [...words, ...command].join(' '),
      }
    },
  }
}

const kills = {
  row: 'kill',
  name: 'kill -9 under QoS 1 and 2 load: lost or duplicate messages',
  async run({ full }) {
    const cycles = full ? 1000 : 5
    const command = ['npm', 'run', '-s', 'prove', '--', '--cycles', String(cycles), '--seed', '5']
    const { code, stdout, stderr } = await runToEnd(1, command, full ? 3600 : 60)
    const most = Number(/ready after, ms.*max\s+(\d+)/.exec(stdout)?.[1] ?? NaN)
    if (code !== 0) process.stderr.write(stdout + stderr)
    const broken = code === 0 ? 0 : (/(\d+) promises were broken/.exec(stdout)?.[1] ?? 'not run')
    const ok = code === 0 && most <= 2000
    return {
      figure: broken,
      unit: `in ${cycles} kills, ready in ${most} ms`,
      limit: '0, 2,000 ms',
      ok,
      command: command.join(' '),
    }
  },
}

export default [
  kills,
  proof('power', 'power loss: unsynced writes dropped, torn, reordered', 'test/sim/sim.test.ts', 'seeds', {
    short: 150,
    full: 100_000,
  }),
  proof(
    'split',
    'packets of the corpus, split at every byte',
    'test/mqtt/differential.long.test.ts',
    'vectors, cuts and pairs',
    {},
  ),
  proof('mutated', 'mutated frames, compared with a second decoder', 'test/mqtt/mutations.long.test.ts', 'frames', {
    short: 90_000,
    full: 10_000_000,
  }),
  proof('matrix', 'permissions, compared with a simple model', 'test/clients/access/matrix.test.ts', 'decisions', {
    short: 300_000,
    full: 10_000_000,
  }),
  proof('24', 'retained messages for a subscription to #', 'test/system/abuse/24-retained.test.ts', 'messages', {
    short: 50_000,
    full: 500_000,
  }),
  proof(
    'clock',
    'SIGSTOP and a clock change of a day: disconnected clients, expired messages',
    'test/system/process/clock.long.test.ts',
    's',
    {
      variable: 'FREEZE_SECONDS',
      short: 7,
      full: 60,
    },
  ),
  proof('descriptors', 'no free file descriptors', 'test/node/descriptors.test.ts', 'tests', {}),
  proof('fuzz', 'mutated packet sequences, sent to brokers', 'test/system/fuzz/cores.long.test.ts', 'frames', {
    short: 200_000,
    full: 10_000_000,
    told: /RSS .*/,
  }),
  proof(
    'fuzz sockets',
    'mutated packet sequences over TCP and WebSocket',
    'test/system/fuzz/live.long.test.ts',
    'frames',
    {
      short: 20_000,
      full: 500_000,
    },
  ),
  proof('cluster', 'simulated clusters: partitions, crashes, loss', 'test/sim/cluster/cluster.test.ts', 'seeds', {
    short: 100,
    full: 10_000,
  }),
  {
    // Requires root.
    ...proof('partition', 'partitions of three real nodes', 'test/system/net/partitions.test.ts', 'partitions', {
      short: 2,
      full: 100,
      told: /healed after.*/,
    }),
    heavy: true,
  },
  ...[
    ['slow disk', 'fsync takes 500 ms: PINGRESP is not delayed', 'slow-disk', false],
    ['full disk', 'messages are refused until there is space again', 'full-disk', false],
    ['damage', 'incomplete last record, flipped bit', 'damage', false],
    ['EIO', 'failed write or fsync: nothing is acknowledged afterwards', 'failing-disk', true],
    ['room', 'full disk: what is refused and what still works', 'room', true],
    ['system call', 'SIGKILL at each write, fsync and rename', 'kill', true],
  ].map(([row, name, file, heavy]) => ({
    ...proof(row, name, `test/system/faults/${file}.test.ts`, 'tests', {}),
    heavy,
  })),
]
