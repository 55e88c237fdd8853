import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { getPriority } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { freePort, godwit, main, Program, temporary } from '../../support/program.ts'

// `godwit start` turns V8's compilers off while it loads.

const hotLoop = `
function hotLoop() {
  let sum = 0
  for (let n = 0; n < 1000; n++) sum += n % 7
  return sum
}
process.on('SIGUSR2', () => {
  for (let n = 0; n < 20_000; n++) hotLoop()
  process.exit()
})`

test.each([
  { options: [], isOptimized: true },
  { options: ['--no-opt'], isOptimized: false },
])(
  'with the options $options, hot code is optimized after the start: $isOptimized',
  { tags: ['full'] },
  async ({ options, isOptimized }) => {
    const script = join(temporary(), 'hot.cjs')
    writeFileSync(script, hotLoop)
    const node = [...options, '--trace-opt', '--no-concurrent-recompilation', '--require', script]
    const broker = new Program(process.execPath, [
      ...node,
      main,
      'start',
      '--listen',
      'tcp://127.0.0.1:0',
      '--admin',
      'off',
    ])
    await broker.out.until('tcp://127.0.0.1:')
    broker.signal('SIGUSR2')
    await broker.code
    expect(/completed.*hotLoop.*TURBOFAN/.test(broker.out.text)).toBe(isOptimized)
  },
)

test('the young generation stays small after a thread has started', async () => {
  const script = join(temporary(), 'grow.cjs')
  writeFileSync(
    script,
    `process.on('SIGUSR2', () => {
      new (require('node:worker_threads').Worker)('', { eval: true, execArgv: [] }).on('exit', () => {
        const size = () => require('node:v8').getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size
        const before = size()
        const kept = Array.from({ length: 1e6 }, (_, at) => ({ at }))
        console.log('growth', (size() - before) >> 22, 'with', kept.length)
        process.exit()
      })
    })`,
  )
  const start = ['start', '--listen', 'tcp://127.0.0.1:0', '--admin', 'off']
  const broker = new Program(process.execPath, ['--require', script, main, ...start])
  await broker.out.until('tcp://127.0.0.1:')
  broker.signal('SIGUSR2')
  await broker.code
  expect(broker.out.text).toContain('growth 0 with')
})

test('the young generation grows beside a large old one', { tags: ['full'] }, async () => {
  const script = join(temporary(), 'large.cjs')
  writeFileSync(
    script,
    `process.on('SIGUSR2', () => {
      const size = () => require('node:v8').getHeapSpaceStatistics().find((space) => space.space_name === 'new_space').space_size
      const old = Array.from({ length: 25_000 }, () => new Array(1000).fill(0))
      setTimeout(() => {
        const before = size()
        const kept = Array.from({ length: 1e6 }, (_, at) => ({ at }))
        console.log('has grown:', size() >= 2 * before, 'with', old.length + kept.length)
        process.exit()
      }, 1000)
    })`,
  )
  const start = ['start', '--listen', 'tcp://127.0.0.1:0', '--admin', 'off']
  const broker = new Program(process.execPath, ['--require', script, main, ...start])
  await broker.out.until('tcp://127.0.0.1:')
  broker.signal('SIGUSR2')
  await broker.code
  expect(broker.out.text).toContain('has grown: true')
})

test.skipIf(process.platform !== 'linux').each([1, 2])(
  "on %i cores, V8's helper threads have a lower priority, and a still lower one for a fleet",
  async (count) => {
    const port = String(await freePort())
    const core = /Cpus_allowed_list:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))![1]!
    const cores = `${core}-${Number(core) + count - 1}`
    const config = join(temporary(), 'godwit.yaml')
    writeFileSync(config, `memory: { limitBytes: ${2 ** 30} }`)
    const start = ['start', '--config', config, '--listen', `tcp://127.0.0.1:${port}`, '--admin', 'off']
    const broker = new Program('taskset', ['-c', cores, process.execPath, main, ...start])
    await broker.out.until('tcp://127.0.0.1:')
    const lowered = () =>
      readdirSync(`/proc/${broker.pid}/task`)
        .map((thread) => getPriority(Number(thread)))
        .filter((priority) => priority !== getPriority(broker.pid))
    const loweredBy = (steps: number) => Array.from({ length: 4 }, () => Math.min(19, getPriority() + steps))
    expect(lowered()).toEqual(loweredBy(4))
    godwit(['bench', 'conn', '-p', port, '-n', '1000', '--hold', '600'])
    await expect.poll(lowered, { timeout: 30_000 }).toEqual(loweredBy(10))
  },
)

/** Prints each change of V8 and of a priority. */
const tuningSpy = `
const report = (what) => require('node:fs').writeSync(1, 'tuned ' + what + '\\n')
for (const [owner, name] of [[require('node:v8'), 'setFlagsFromString'], [require('node:os'), 'setPriority']]) {
  const original = owner[name]
  owner[name] = (...all) => (report(name === 'setPriority' ? 'priority' : all[0]), original(...all))
}
require('node:module').syncBuiltinESMExports()`

async function tuningsWith(setting: string): Promise<string[]> {
  const script = join(temporary(), 'spy.cjs')
  writeFileSync(script, tuningSpy)
  const core = /Cpus_allowed_list:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))![1]!
  const port = String(await freePort())
  const start = ['start', '--listen', `tcp://127.0.0.1:${port}`, '--admin', 'off']
  const env = { GODWIT_TUNING: setting, GODWIT_THREADS: '1', GODWIT_SOCKET_ENGINE: 'auto' }
  const broker = new Program('taskset', ['-c', core, process.execPath, '--require', script, main, ...start], { env })
  await broker.out.until('tcp://127.0.0.1:')
  expect(await godwit(['pub', '-p', port, '-t', 'a', '-m', 'b', '-q', '1']).code).toBe(0)
  broker.signal('SIGTERM')
  expect(await broker.code).toBe(0)
  expect(broker.out.text + broker.err.text).not.toContain('GODWIT_TUNING')
  return [...new Set(broker.out.text.match(/(?<=^tuned ).*/gm))]
}

test.skipIf(process.platform !== 'linux')('GODWIT_TUNING=off leaves V8 and the priorities unchanged', async () => {
  const usual = ['--semi-space-growth-factor=1', '--no-turbofan', '--no-parallel-scavenge', 'priority']
  expect(await tuningsWith('auto')).toEqual(expect.arrayContaining(usual))
  // The memory limit needs the function that collects garbage.
  expect(await tuningsWith('off')).toEqual(['--expose-gc', '--no-expose-gc'])
})

test('another value of GODWIT_TUNING is refused', async () => {
  const { code, err } = await godwit(['--version'], { env: { GODWIT_TUNING: 'false' } }).ended()
  expect([code, err]).toEqual([1, 'error: GODWIT_TUNING must be auto or off\n'])
})
