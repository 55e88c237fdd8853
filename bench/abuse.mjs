// npm run abuse [-- --full] [--only ROW,…]: measures the broker under abuse, and checks limits. Classes of abuse that need no
// time measurement are tests (test/system/abuse); src/clients/README.md lists both.
//
// Each file in bench/abuse has the default export { name, row, run({ full }), heavy? }, or a list of these. Each measurement runs in
// a child process and prints one line of the table.
//   row: number of the class of abuse in src/clients/README.md, or a name
//   run: returns { figure, unit, limit, ok, command? }
//   heavy: runs only with --full, or when --only names it
import { fork, spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { fileURLToPath } from 'node:url'
import { isTiny } from './support/size.mjs'

const folder = new URL('abuse/', import.meta.url)
const seconds = { short: 60, full: 3600 }

const { values } = parseArgs({
  options: {
    full: { type: 'boolean', default: false },
    only: { type: 'string', default: '' },
    list: { type: 'boolean', default: false },
    /** Internal, for child processes: the file, and the index of the measurement in it. */
    one: { type: 'string' },
  },
})

if (values.one !== undefined) await measure(values.one)
else process.exitCode = await measureAll()

/** In a child process: measures one figure, and sends it to the parent. */
async function measure(name) {
  const [file, at] = name.split('#')
  const figure = (await figuresOf(file))[Number(at)]
  const result = await figure.run({ full: values.full })
  process.send(result, () => process.exit(0))
}

async function measureAll() {
  const files = readdirSync(folder)
    .filter((name) => name.endsWith('.mjs'))
    .sort()
  const all = []
  for (const file of files)
    for (const [at, figure] of (await figuresOf(file)).entries()) all.push({ ...figure, id: `${file}#${at}` })
  const asked = values.only === '' ? [] : values.only.split(',').map((word) => word.trim())
  const unknown = asked.filter((word) => !all.some(({ row }) => String(row) === word))
  if (unknown.length > 0) {
    const rows = [...new Set(all.map(({ row }) => row))].join(', ')
    console.error(`error: unknown row ${unknown.join(', ')}; the rows are ${rows}`)
    return 2
  }
  const chosen = asked.length === 0 ? all : all.filter(({ row }) => asked.includes(String(row)))
  const wide = Math.max(...chosen.map(({ name }) => name.length))
  let held = true
  for (const { id, row, name, heavy = false } of chosen) {
    const head = `${String(row).padStart(11)}  ${name.padEnd(wide)}`
    if (heavy && !values.full && asked.length === 0) {
      console.log(`${head}  skipped; runs with --full or --only '${row}'`)
      continue
    }
    if (values.list) {
      console.log(head)
      continue
    }
    const startedMs = performance.now()
    const result = await apart(id)
    const tookSeconds = ((performance.now() - startedMs) / 1000).toFixed(0)
    held &&= isTiny ? !('fault' in result) : result.ok
    const told = 'fault' in result ? result.fault : `${shown(result.figure)} ${result.unit}, limit ${result.limit}`
    const again = result.command === undefined ? '' : `  (${result.command})`
    console.log(`${head}  ${result.ok ? 'ok  ' : 'FAIL'}  ${told}, ${tookSeconds} s${again}`)
  }
  return held ? 0 : 1
}

async function figuresOf(file) {
  const { default: figures } = await import(new URL(file, folder))
  const list = Array.isArray(figures) ? figures : [figures]
  for (const figure of list)
    if (figure === undefined || typeof figure.name !== 'string' || typeof figure.run !== 'function')
      throw new Error(`bench/abuse/${file} has no figures: export default { name, row, run }`)
  return list
}

/** Measures one figure in a child process with a time limit. An error counts as a failed limit. */
function apart(id) {
  return new Promise((resolve) => {
    const child = fork(fileURLToPath(import.meta.url), ['--one', id, ...(values.full ? ['--full'] : [])], {
      execArgv: ['--expose-gc'],
      // Its output goes to stderr, because stdout is for the table.
      stdio: ['ignore', 2, 2, 'ipc'],
      detached: true,
    })
    const most = values.full ? seconds.full : seconds.short
    let result
    let late = false
    // Also ends processes that the child started in other process groups.
    const end = () => {
      for (const pid of descendants(child.pid)) kill(pid)
      kill(-child.pid)
    }
    const timer = setTimeout(() => {
      late = true
      end()
    }, most * 1000)
    const interrupted = () => {
      end()
      process.exit(130)
    }
    process.once('SIGINT', interrupted)
    child.on('message', (told) => (result = told))
    child.on('close', (code) => {
      clearTimeout(timer)
      process.off('SIGINT', interrupted)
      end()
      if (late) resolve({ ok: false, fault: `not finished after ${most} s` })
      else resolve(result ?? { ok: false, fault: `exited with ${code} without a result` })
    })
  })
}

function descendants(root) {
  const parents = spawnSync('ps', ['-e', '-o', 'pid=,ppid='], { encoding: 'utf8' }).stdout.trim().split('\n')
  const found = [root]
  const pairs = parents.map((line) => line.trim().split(/\s+/).map(Number))
  for (const above of found) for (const [pid, parent] of pairs) if (parent === above) found.push(pid)
  return found.slice(1)
}

function kill(pid) {
  try {
    process.kill(pid, 'SIGKILL')
  } catch {
    // The process has already ended.
  }
}

function shown(figure) {
  if (typeof figure !== 'number') return String(figure)
  return Number.isInteger(figure) ? figure.toLocaleString('en') : figure.toFixed(figure < 10 ? 2 : 1)
}
