// kcat produces JSON records to one partition of a stream.
import assert from 'node:assert/strict'
import { appendFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { cpuOf } from '../kit/meter.mjs'
import { run } from '../kit/stage.mjs'
import { rateAtLeast } from '../kit/targets.mjs'

const readingBytes = 100
const megabyte = 1_000_000

const kafka = {
  title: 'Kafka produce with zstd',
  unit: 'MB of records',
  sizes: () => [
    { name: '100 B', bytes: 100, target: rateAtLeast(0.8) },
    { name: '10 kB', bytes: 10_000 },
  ],
  measure: (stage, sizes) => measureProducing(stage, sizes, 'zstd'),
  baseline: { name: 'uncompressed', measure: (stage, sizes) => measureProducing(stage, sizes, 'none') },
}

/** @returns a megabyte of records. Their values vary, so that they compress about as well as real readings. */
function recordsOf(bytes) {
  const readings = Array.from({ length: megabyte / readingBytes }, (_, at) => {
    const noise = Math.imul(at, 0x9e3779b1) >>> 0
    const values = { time: 1_800_000_000 + at, temp: (noise % 400) / 10, kwh: (noise % 10_000_000) / 100 }
    return JSON.stringify({ device: `meter-${noise % 9973}`, ...values, status: 'ok' }).padEnd(readingBytes)
  })
  const each = bytes / readingBytes
  return Array.from({ length: megabyte / bytes }, (_, at) => readings.slice(at * each, (at + 1) * each).join(''))
}

async function* measureProducing(stage, sizes, codec) {
  const broker = await stage.godwit({ streams: { readings: { maxAge: '1d' } } }, { listener: { scheme: 'kafka' } })
  const partition = ['-b', `127.0.0.1:${broker.secondPort}`, '-t', 'readings', '-p', 0]
  const kcat = (...args) => run(broker.folder, 'kcat', '-q', ...partition, ...args)
  const file = path.join(broker.folder, 'records')
  const cpuNs = cpuOf(broker)
  let produced = 0
  for (const { bytes } of sizes) {
    const records = recordsOf(bytes)
    const lines = Buffer.from(`${records.join('\n')}\n`)
    const figures = await stage.meter.sustained(cpuNs, 1, async (megabytes, timer) => {
      writeFileSync(file, '')
      for (let written = 0; written < megabytes; written++) appendFileSync(file, lines)
      timer.begin()
      await kcat('-P', '-z', codec, '-X', 'queue.buffering.max.messages=2000000', '-l', file)
      produced += megabytes * records.length
    })
    assert.equal(await kcat('-C', '-o', -1, '-c', 1, '-f', '%o %s'), `${produced - 1} ${records.at(-1)}`)
    yield figures
  }
}

export const kafkaRows = { kafka }
