// Runs each benchmark in a tiny size, one at a time, to show that it still works. The figures mean nothing.
//   npm run -s build && node bench/tiny.mjs [NAME …]
// The exit code is 1 when a script fails or does not end. A script that this machine cannot run is skipped, with the reason.
import { fileURLToPath } from 'node:url'
import { runToEnd } from './support/processes.mjs'
import { tinySizes } from './support/tiny-sizes.mjs'

const longestSeconds = 300
const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(tinySizes)
for (const name of names)
  if (!Object.hasOwn(tinySizes, name))
    throw new Error(`the benchmarks are ${Object.keys(tinySizes).join(', ')}, not "${name}"`)

process.chdir(fileURLToPath(new URL('..', import.meta.url)))
for (const name of names) {
  const { runs, needs = [] } = tinySizes[name]
  const missing = needs.filter((need) => !need.isThere()).map((need) => need.name)
  if (missing.length > 0) console.log(`SKIPPED: bench/${name}.mjs, because it needs ${missing.join(' and ')}`)
  else for (const args of runs) await run(`bench/${name}.mjs ${args}`.trim())
}

async function run(line) {
  const beganMs = performance.now()
  const command = [process.execPath, ...line.split(' ')]
  const { code, stdout, stderr } = await runToEnd(undefined, command, longestSeconds, { BENCH_SIZE: 'tiny' })
  const seconds = ((performance.now() - beganMs) / 1000).toFixed(0)
  if (code === 0) return console.log(`passed in ${seconds} s: node ${line}`)
  console.log(`${stdout}${stderr}FAILED with ${code} after ${seconds} s: BENCH_SIZE=tiny node ${line}`)
  process.exitCode = 1
}
