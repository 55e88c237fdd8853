// npm run soak -- --minutes N [--workers N] [FILTER …]: runs new seeds of all simulations. A filter is a part of the path of a test file.
// Each simulation, which is a call of `searchSeeds`, gets the same time. Prints each failing seed with the command that replays it, and
// at the end the time and the number of seeds of each simulation. The exit code is 1 after a failure, and 2 for wrong arguments.
// Each file with properties of fast-check also runs with a new seed in each round.
import { spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'

const root = fileURLToPath(new URL('..', import.meta.url))
/** The longest time of one search in one process. */
const longestTurnMs = 60_000
/** The part of the remaining time that a round plans for. The rest covers the starts of the processes. */
const roundShare = 0.8
/** A process that exceeds its time by this much hangs. */
const graceMs = 300_000

function readArguments() {
  const options = { minutes: { type: 'string', default: '30' }, workers: { type: 'string' } }
  const { values, positionals } = parseArgs({ options, allowPositionals: true })
  const minutes = Number(values.minutes)
  const workers = Number(values.workers ?? availableParallelism())
  if (!(minutes > 0 && minutes < Infinity))
    throw new Error(`--minutes must be a positive number, not "${values.minutes}"`)
  if (!(Number.isInteger(workers) && workers > 0))
    throw new Error(`--workers must be a positive integer, not "${values.workers}"`)
  const all = simulationFiles()
  const unused = positionals.find((part) => !all.some(({ file }) => file.includes(part)))
  if (unused !== undefined) throw new Error(`no simulation has "${unused}" in its path`)
  const files = all.filter(({ file }) => positionals.length === 0 || positionals.some((part) => file.includes(part)))
  return { minutes, workers: Math.min(workers, 256), files }
}

/**
 * The test files that call `searchSeeds`, with the number of calls. The variants of a call in a loop share its time. A file that uses
 * fast-check has an entry without searches.
 */
function simulationFiles() {
  return readdirSync(join(root, 'test'), { recursive: true })
    .filter((name) => name.endsWith('.test.ts'))
    .sort()
    .map((name) => `test/${name.replaceAll('\\', '/')}`)
    .flatMap((file) => {
      const text = readFileSync(join(root, file), 'utf8')
      const searches = text.match(/^\s*searchSeeds\(/gm)?.length ?? 0
      const hasProperties = /^import .* from 'fast-check'/m.test(text)
      return [...(searches > 0 ? [{ file, searches }] : []), ...(hasProperties ? [{ file, searches: 0 }] : [])]
    })
}

const running = new Set()
let isInterrupted = false

/** Ends Vitest together with its workers. */
function kill(child) {
  try {
    process.kill(-child.pid, 'SIGKILL')
  } catch {
    // It has ended already.
  }
}

/** Resolves with the exit code and the end of the output. */
async function runVitest(args, env, ms) {
  const child = spawn(process.execPath, ['node_modules/vitest/vitest.mjs', 'run', ...args], {
    cwd: root,
    env: { ...process.env, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk) => (output = (output + chunk).slice(-4000)))
  running.add(child)
  const timer = setTimeout(() => kill(child), ms + graceMs)
  const [code] = await once(child, 'close')
  clearTimeout(timer)
  running.delete(child)
  return { code, output }
}

/** The ordinary tests use the seeds below a million. */
const newSeed = () => randomInt(1_000_000, 2_000_000_000)

/** Runs the tests of a file once, with a random seed for fast-check. */
async function runProperties({ file }) {
  const [title, seed, startMs] = ['properties', newSeed(), performance.now()]
  const { code, output } = await runVitest([file], { TEST_SEED: String(seed), TEST_SIZE: 'medium' }, 0)
  if (isInterrupted) return { seeds: [], failures: [] }
  const failures = code === 0 ? [] : [{ title, seed, failure: output }]
  return { seeds: [{ title, tookMs: performance.now() - startMs }], failures }
}

/** Runs each search of a file for `ms`, from a random seed on. */
async function runSearches({ file, searches }, ms, results) {
  const seed = newSeed()
  const env = { TEST_SEED: String(seed), TEST_SOAK: JSON.stringify({ ms: ms * searches, results }) }
  const { code, output } = await runVitest([file, '-t', ': soak$'], env, ms * searches)
  const lines = existsSync(results) ? readFileSync(results, 'utf8').split('\n').slice(0, -1) : []
  rmSync(results, { force: true })
  const records = lines.map((line) => JSON.parse(line))
  const failures = records.filter(({ failure }) => failure !== undefined)
  if (!isInterrupted && (code !== 0 || records.length === 0))
    failures.push({ title: file, seed, ...records.at(-1), failure: `the process failed or did not end\n${output}` })
  return { seeds: records.filter(({ tookMs }) => tookMs !== undefined), failures }
}

/** Rounds in which each file runs once, and each search for the same time. A round that has begun is completed. */
function* turnsUntil(endMs, files, workers) {
  do {
    const searches = files.reduce((sum, one) => sum + one.searches, 0)
    const leftMs = Math.max(0, endMs - performance.now())
    const ms = Math.min(longestTurnMs, leftMs, (roundShare * leftMs * workers) / searches)
    for (const file of files) yield { file, ms }
  } while (performance.now() < endMs)
}

function printTotals(totals) {
  const row = (numbers, name) => console.log(`${numbers.map((one) => String(one).padStart(8)).join('')}  ${name}`)
  row(['seconds', 'seeds', 'failed'], 'simulation')
  for (const name of [...totals.keys()].sort()) {
    const { ms, seeds, failed } = totals.get(name)
    row([(ms / 1000).toFixed(1), seeds, failed], name)
  }
}

async function soak({ minutes, workers, files }) {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-soak-'))
  const turns = turnsUntil(performance.now() + minutes * 60_000, files, workers)
  const totals = new Map()
  let failed = 0

  function totalOf({ file }, title) {
    const name = `${file}: ${title}`
    if (!totals.has(name)) totals.set(name, { ms: 0, seeds: 0, failed: 0 })
    return totals.get(name)
  }

  async function work(worker) {
    for (const { file, ms } of turns) {
      if (isInterrupted) return
      const run = file.searches > 0 ? runSearches : runProperties
      const { seeds, failures } = await run(file, ms, join(folder, `${worker}.jsonl`))
      for (const { title, tookMs } of seeds) {
        const total = totalOf(file, title)
        total.ms += tookMs
        total.seeds++
      }
      for (const { title, seed, failure } of failures) {
        failed++
        totalOf(file, title).failed++
        console.log(`FAILED ${title}: ${failure.slice(0, 4100)}\n  TEST_SEED=${seed} npx vitest run ${file.file}`)
      }
    }
  }

  console.log(`Running the simulations of ${files.length} files for ${minutes} min, in ${workers} processes`)
  try {
    await Promise.all(Array.from({ length: workers }, (_, worker) => work(worker)))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
  printTotals(totals)
  console.log(`${failed} seeds failed`)
  if (failed > 0) return 1
  return isInterrupted ? 130 : 0
}

let settings
try {
  settings = readArguments()
} catch (fault) {
  console.error(`${fault.message}\nUsage: npm run soak -- [--minutes N] [--workers N] [FILTER …]`)
  process.exit(2)
}
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
  process.on(signal, () => {
    isInterrupted = true
    for (const child of running) kill(child)
  })
process.exitCode = await soak(settings)
