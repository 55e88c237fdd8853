// node bench/embedded.mjs [--rounds N] [--messages N]
// The rate of the same program (contenders/embedded-program.mjs) with an embedded Aedes and an embedded godwit. Only the program's
// answers count, so each counted message has passed `handle`, `subscribe` and `publish`. The program has one core, and a warm-up of the
// same number of messages. The brokers take turns, and the figures are medians. Exits with 1 if an answer is missing.
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { load } from './load/mqload.mjs'
import { freePorts, startServer, temporaryFolder } from './support/processes.mjs'
import { aligned, median } from './support/report.mjs'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, messages: { type: 'string', default: '100000' } },
})
const program = fileURLToPath(new URL('contenders/embedded-program.mjs', import.meta.url))
const messages = Number(values.messages)
const scenarios = {
  '10 devices, QoS 0, 50 in flight each': '-P 10 -S 10 -q 0 -w 50',
  '10 devices, QoS 1, 50 in flight each': '-P 10 -S 10 -q 1 -w 50',
  // With 500 devices, Aedes 1.2 overflows its stack.
  '50 devices, QoS 1, 1 in flight each': '-P 50 -S 50 -q 1 -w 1',
}

const lines = [['answers per second', 'Aedes', 'godwit', 'ratio']]
for (const [title, scenario] of Object.entries(scenarios)) {
  const rates = { aedes: [], godwit: [] }
  for (let round = 0; round < Number(values.rounds); round++)
    for (const name of Object.keys(rates)) rates[name].push(await rateOf(name, scenario))
  const ratio = median(rates.godwit.map((rate, round) => rate / rates.aedes[round]))
  lines.push([title, ...Object.values(rates).map((all) => median(all).toFixed(0)), ratio.toFixed(2)])
}
console.log(aligned(lines, (column) => column === 0))

async function rateOf(name, scenario) {
  const [port] = await freePorts(1)
  const server = await startServer(0, [process.execPath, program, name, String(port)], port, temporaryFolder())
  const run = async (count) => {
    const result = await load(port, `-m p2p -y answers/bench ${scenario} -n ${count}`)
    if (result.got < result.want) throw new Error(`${name} has answered ${result.got} of ${result.want}: ${scenario}`)
    return result.out_per_s
  }
  try {
    await run(messages)
    return await run(messages)
  } finally {
    await server.stop()
  }
}
