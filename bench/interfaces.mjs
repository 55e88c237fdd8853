// node bench/interfaces.mjs [--only ROW,…] [--rounds 1] [--scale 1] [--main FILE] [--other FILE]
// Measures each interface and feature beside a baseline, in a small and a large size, and prints a Markdown table.
//
// With --other, the dist/main.js of another build, each row also runs that build, unless it lacks the feature. The contenders take turns,
// each with new servers, and the figures are medians of the rounds. --scale multiplies the durations and the sizes of the fleets.
//
// Unless a row says otherwise, godwit has its default settings and may use all cores, which it shares with the load. Mosquitto keeps
// everything in memory. CPU time is that of all threads of the measured servers, until they are idle again.
//
// Each row checks at the receiver that the work was done. If that fails, the other rows still run, and the exit code is 1. A missed target
// is only reported. Needs Linux, a C compiler, OpenSSL's headers, Mosquitto, PostgreSQL and kcat.
import { existsSync } from 'node:fs'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { Stage } from './interfaces/kit/stage.mjs'
import { markdownTable } from './interfaces/kit/table.mjs'
import { accessRows } from './interfaces/rows/access.mjs'
import { cliRows } from './interfaces/rows/cli.mjs'
import { clusterRows } from './interfaces/rows/cluster.mjs'
import { deadLetterRows } from './interfaces/rows/dead-letters.mjs'
import { kafkaRows } from './interfaces/rows/kafka.mjs'
import { mqttRows } from './interfaces/rows/mqtt.mjs'
import { outputRows } from './interfaces/rows/outputs.mjs'
import { registryRows } from './interfaces/rows/registry.mjs'
import { restRows } from './interfaces/rows/rest.mjs'
import { countOption } from './support/size.mjs'

/**
 * A row has:
 * - `title`, and `unit`, which its rate and CPU time refer to
 * - `sizes(scaled)`: the small and the large size, each with a `name`, parameters and perhaps a `target`. `scaled` applies --scale to a count
 * - `measure(stage, sizes)`: yields the figures of `stage.main` for each size
 * - `baseline`: its `name` and its own `measure`. Without `measure`, the small size is the baseline of the large one
 * - `isIn(stage)`, for a feature that the other build may lack
 */
const rows = {
  ...accessRows,
  ...mqttRows,
  ...restRows,
  ...outputRows,
  ...clusterRows,
  ...cliRows,
  ...kafkaRows,
  ...registryRows,
  ...deadLetterRows,
}

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: Object.keys(rows).join() },
    rounds: { type: 'string', default: '1' },
    scale: { type: 'string', default: '1' },
    main: { type: 'string', default: fileURLToPath(new URL('../dist/main.js', import.meta.url)) },
    other: { type: 'string' },
  },
})
const ids = values.only.split(',')
const rounds = countOption(values, 'rounds')
const scale = Number(values.scale)
if (!Number.isFinite(scale) || scale <= 0) throw new Error('--scale must be a number above 0')
for (const id of ids)
  if (!Object.hasOwn(rows, id)) throw new Error(`--only takes ${Object.keys(rows).join(', ')}, not "${id}"`)
const main = buildOf('main')
const other = values.other && buildOf('other')
const longestTurnSeconds = 180 * Math.max(1, scale)

const results = []
for (const id of ids) results.push(await runRow(id, rows[id]))
console.log(markdownTable(results, other !== undefined))
// A turn that has timed out may still be waiting for something.
process.exit()

function buildOf(option) {
  if (!existsSync(values[option]))
    throw new Error(`--${option} must be the dist/main.js of a build, but ${values[option]} does not exist`)
  return path.resolve(values[option])
}

/** @returns the row, its sizes, and for each contender its turns. A turn lists the figures by size, and ends early if it has failed. */
async function runRow(id, row) {
  const beganMs = performance.now()
  const sizes = row.sizes((count) => Math.max(2, Math.round(count * scale)))
  const contenders = [['godwit', main, row.measure]]
  if (row.baseline.measure) contenders.push(['baseline', main, row.baseline.measure])
  if (other && (await hasFeature(other, row))) contenders.push(['other', other, row.measure])
  const turns = Object.fromEntries(contenders.map(([name]) => [name, []]))
  for (let round = 0; round < rounds; round++)
    for (const [name, build, measure] of contenders)
      turns[name].push(await takeTurn(`${id}, ${name}`, build, (stage) => measure(stage, sizes)))
  console.error(`${id}: ${((performance.now() - beganMs) / 1000).toFixed(0)} s`)
  return { row, sizes, turns }
}

async function hasFeature(build, row) {
  await using stage = new Stage(build, scale)
  return row.isIn === undefined || (await row.isIn(stage))
}

async function takeTurn(title, build, measure) {
  await using stage = new Stage(build, scale)
  const turn = []
  const collect = async () => {
    for await (const figures of measure(stage)) turn.push(figures)
  }
  const timeOut = async () => {
    await delay(longestTurnSeconds * 1000)
    throw new Error(`no result within ${longestTurnSeconds} s`)
  }
  try {
    await Promise.race([collect(), timeOut()])
  } catch (error) {
    console.error(`FAILED: ${title}: ${error.stack}\n${stage.logs()}`)
    process.exitCode = 1
  }
  return [...turn]
}
