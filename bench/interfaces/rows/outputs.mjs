// Outputs, beside Mosquitto with a program that does the same. The CPU time of the webhook's server and of PostgreSQL does not count.
import assert from 'node:assert/strict'
import pg from 'pg'
import { startPostgres } from '../../support/postgres.mjs'
import { freePorts } from '../../support/processes.mjs'
import { call } from '../kit/http.mjs'
import { cpuOf } from '../kit/meter.mjs'
import { rateAtLeast } from '../kit/targets.mjs'
import { readingsOf, sizeOf, until } from '../kit/work.mjs'

const filter = 'devices/+/telemetry'

/** @param measureWith takes the function that starts a pipeline to an output's target, and the arguments of `measure` */
function besideProgram(measureWith) {
  return {
    unit: 'message',
    measure: (...args) => measureWith(startOutput, ...args),
    baseline: { name: 'Mosquitto and a program', measure: (...args) => measureWith(startProgram, ...args) },
  }
}

async function startOutput(stage, output) {
  const broker = await stage.godwit({ outputs: { readings: { filter, ...output } } })
  return { port: broker.port, cpuNs: cpuOf(broker) }
}

async function startProgram(stage, { to }) {
  const broker = await stage.mosquitto()
  return { port: broker.port, cpuNs: cpuOf(broker, await stage.program('forwarder', broker.port, filter, to)) }
}

/** @returns a function that publishes a number of readings, which all have their own `seq`, evenly from all devices */
async function connectDevices(stage, port, length) {
  const devices = await Promise.all(Array.from({ length }, (_, at) => stage.device(port, `meter-${length}-${at}`)))
  let seq = 0
  return (count, readingOf) => {
    const publish = (device) =>
      device.publish(count / length, () => [`devices/${device.clientId}/telemetry`, readingOf(seq++)])
    return Promise.all(devices.map(publish))
  }
}

const webhook = {
  title: 'Webhook output, one message for each request',
  sizes: () => [sizeOf(10, 'topics', rateAtLeast(2)), sizeOf(100, 'topics', rateAtLeast(2))],
  ...besideProgram(async function* (start, stage, sizes) {
    const server = await stage.program('http-server')
    const { port, cpuNs } = await start(stage, { to: `${server.url}/` })
    const readingOf = readingsOf(200)
    let sent = 0
    for (const { count: topics } of sizes) {
      const publish = await connectDevices(stage, port, topics)
      yield stage.meter.sustained(cpuNs, 100, async (count) => {
        await publish(count, readingOf)
        sent += count
        assert.deepEqual(await call(server, `/${sent}`), { received: sent, outOfOrder: 0 })
      })
    }
  }),
}

const columns = {
  time: 'time',
  device: 'levels[1]',
  seq: 'payload.seq',
  temp: 'payload.temp',
  humidity: 'payload.humidity',
}

/** Both sides parse the whole payload, and store five small columns. */
const postgres = {
  title: 'PostgreSQL output',
  sizes: () => [
    { name: '200 B', bytes: 200, target: rateAtLeast(2) },
    { name: '5 kB', bytes: 5000, target: rateAtLeast(1) },
  ],
  ...besideProgram(async function* (start, stage, sizes) {
    const { url, query } = await startDatabase(stage)
    await query('create table readings (time timestamptz, device text, seq int8, temp float8, humidity float8)')
    const countOf = async (what) => Number((await query(`select count(${what}) from readings`)).rows[0].count)
    const { port, cpuNs } = await start(stage, { to: url, columns })
    const publish = await connectDevices(stage, port, 10)
    for (const { bytes } of sizes) {
      const readingOf = readingsOf(bytes)
      yield stage.meter.sustained(cpuNs, 1000, async (count, timer) => {
        await query('truncate readings')
        timer.begin()
        await publish(count, readingOf)
        await until(`${count} rows`, async () => (await countOf('*')) >= count, 30)
        timer.end()
        assert.equal(await countOf('*'), count, 'rows were repeated')
        assert.equal(await countOf('distinct case when readings is not null then seq end'), count, 'values are missing')
      })
    }
  }),
}

async function startDatabase(stage) {
  const [port] = await freePorts(1)
  const server = await startPostgres(stage.folder(), port)
  stage.defer(() => server.stop('SIGQUIT'))
  const url = `postgres://godwit@127.0.0.1:${port}/postgres`
  const client = new pg.Client(url)
  // The next query reports a lost connection.
  client.on('error', () => {})
  await client.connect()
  stage.defer(() => client.end())
  return { url, query: (text) => client.query(text) }
}

export const outputRows = { webhook, postgres }
