// Messages between MQTT clients: transports, payload sizes, the socket engine and topic rewriting.
import { createKeyPair } from '../../load/mqload.mjs'
import { mainThreadNs } from '../../support/processes.mjs'
import { cpuOf } from '../kit/meter.mjs'
import { measurePairs } from '../kit/pairs.mjs'
import { rateAtLeast } from '../kit/targets.mjs'

/** @param start takes the stage, and returns a broker @returns the `measure` of a row */
function pairsOn(start, { flags, cpuOfBroker = cpuOf } = {}) {
  return async function* (stage, sizes) {
    const broker = await start(stage)
    const cpuNs = cpuOfBroker(broker)
    for (const size of sizes) yield measurePairs(stage, cpuNs, broker.port, size, flags)
  }
}

function clients(pairs, target) {
  return { name: `${(2 * pairs).toLocaleString('en-US')} clients`, pairs, target }
}

const besideMosquitto = {
  unit: 'message',
  measure: pairsOn((stage) => stage.godwit()),
  baseline: { name: 'Mosquitto', measure: pairsOn((stage) => stage.mosquitto()) },
}

const tls = {
  title: 'TLS, one message in flight for each publisher',
  unit: 'message',
  sizes: (scaled) => [clients(scaled(10)), clients(scaled(100), rateAtLeast(1))],
  measure: pairsOn(startTlsGodwit, { flags: '-L' }),
  baseline: { name: 'Mosquitto', measure: pairsOn(startTlsMosquitto, { flags: '-L' }) },
}

async function startTlsGodwit(stage) {
  const broker = await stage.godwit({}, { listener: { scheme: 'tls', tls: await createKeyPair() } })
  return { ...broker, port: broker.secondPort }
}

async function startTlsMosquitto(stage) {
  const { cert, key } = await createKeyPair()
  return stage.mosquitto(['allow_anonymous true', `certfile ${cert}`, `keyfile ${key}`])
}

const latency = {
  ...besideMosquitto,
  title: 'Latency of 512 B at full load, 32 in flight for each publisher',
  showsLatency: true,
  sizes: () => [
    { ...clients(1), window: 32, bytes: 512 },
    { ...clients(10, { text: 'p99 < 3 ms', isMet: (own) => own.p99Ms < 3 }), window: 32, bytes: 512 },
  ],
}

const largePayload = { name: '32 KiB', pairs: 10, window: 16, bytes: 32_768 }

const payloads = {
  ...besideMosquitto,
  title: 'Large payloads, 20 clients',
  sizes: () => [
    { ...largePayload, name: '4 KiB', bytes: 4096 },
    { ...largePayload, target: { ...rateAtLeast(1.25), of: 'other', text: 'rate ≥ 1.25× the other build' } },
  ],
}

const ofMainThread = { cpuOfBroker: (broker) => () => mainThreadNs(broker.pid) }

/** The main thread's time for a message bounds the rate on a machine with more cores. */
const threads = {
  title: 'Two I/O threads; CPU time of the main thread only',
  unit: 'message',
  sizes: (scaled) => [clients(scaled(100)), clients(scaled(1000))],
  measure: pairsOn((stage) => stage.godwit({ threads: 2 }), ofMainThread),
  baseline: { name: 'no I/O threads', measure: pairsOn((stage) => stage.godwit({ threads: 0 }), ofMainThread) },
}

const engine = {
  title: 'The epoll engine without I/O threads',
  unit: 'message',
  sizes: () => [
    { name: '64 B, 200 clients', pairs: 100 },
    { ...largePayload, name: '32 KiB, 20 clients' },
  ],
  measure: pairsOn((stage) => stage.godwit({ threads: 0 })),
  baseline: {
    name: 'Node.js sockets',
    measure: pairsOn((stage) => stage.godwit({ threads: 0 }, { env: { GODWIT_SOCKET_ENGINE: 'node' } })),
  },
}

const pipelined = { pairs: 10, window: 256 }
const matchingRule = { from: 'old/t/+', to: 'new/t/$1' }

/** Only the last rule matches. The subscribers use the new topics, so they receive nothing that was not rewritten. */
const rewrite = {
  title: 'Topic rewriting of pipelined messages',
  unit: 'message',
  sizes: () => [
    { name: '1 rule', rules: 1 },
    { name: '100 rules', rules: 100 },
  ],
  isIn: (stage) => stage.accepts({ rewrite: [matchingRule] }),
  async *measure(stage, sizes) {
    for (const { rules } of sizes) {
      const others = Array.from({ length: rules - 1 }, (_, at) => ({ from: `v${at}/t/+`, to: `model-${at}/t/$1` }))
      const broker = await stage.godwit({ rewrite: [...others, matchingRule] })
      yield measurePairs(stage, cpuOf(broker), broker.port, pipelined, '-x old -y new')
      await broker.stop('SIGKILL')
    }
  },
  baseline: {
    name: 'no rules',
    async *measure(stage, sizes) {
      const broker = await stage.godwit()
      const figures = await measurePairs(stage, cpuOf(broker), broker.port, pipelined, '-x new')
      yield* sizes.map(() => figures)
    },
  },
}

export const mqttRows = { tls, latency, payloads, threads, engine, rewrite }
