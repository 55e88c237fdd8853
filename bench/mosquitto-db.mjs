// Measures the import of a large mosquitto.db, and checks that one that is killed halfway is repeated completely.
//
//   node bench/mosquitto-db.mjs [MEGABYTES=500] [PAYLOAD_BYTES=400]
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'

const [megabytes = 500, payloadBytes = 400] = process.argv.slice(2).map(Number)
const perSession = 1000
const sessions = Math.ceil((megabytes * 1e6) / (payloadBytes + 88) / perSession)
const folder = mkdtempSync(join(tmpdir(), 'godwit-bench-'))
const file = join(folder, 'mosquitto.db')
const nameOf = (session) => `d${String(session).padStart(7, '0')}`

/** Appends records of one size. `fill` gets the content of each. */
function append(count, type, length, fill) {
  const bytes = Buffer.alloc(count * (8 + length))
  for (let at = 0; at < count; at++) {
    const record = bytes.subarray(at * (8 + length))
    record.writeUInt32BE(type)
    record.writeUInt32BE(length, 4)
    fill(record.subarray(8), at)
  }
  appendFileSync(file, bytes)
}

writeFileSync(file, Buffer.from('\x00\xb5\x00mosquitto db\0\0\0\0\0\0\0\x06', 'latin1'))
// Mosquitto 2.0 writes the newest message first.
for (let left = sessions; left > 0; left--)
  append(perSession, 2, 48 + payloadBytes, (record, at) => {
    const id = left * perSession - 1 - at
    record.writeUInt32LE(id)
    record.writeUInt32BE(payloadBytes, 16)
    record.writeUInt16BE(16, 26)
    record[30] = 1
    record.write(`devices/${nameOf(id % sessions)}`, 32)
  })
for (let session = 0; session < sessions; session++) {
  append(1, 6, 32, (record) => {
    record.writeUInt32BE(86_400, 8)
    record.writeUInt16BE(8, 14)
    record.write(nameOf(session), 24)
  })
  append(perSession, 3, 24, (record, at) => {
    record.writeUInt32LE(at * sessions + session)
    record.set([0, 1, 0, 8, 1, 11, 0, 1], 8)
    record.write(nameOf(session), 16)
  })
}

const config = join(folder, 'godwit.yaml')
writeFileSync(config, 'data: data\nmosquittoDb: mosquitto.db\nlisteners: [{ url: "tcp://127.0.0.1:0" }]\n')

function start() {
  const main = new URL('../dist/main.js', import.meta.url).pathname
  const child = spawn(process.execPath, [main, 'start', '-c', config, '--admin', '127.0.0.1:0'])
  child.stderr.pipe(process.stderr)
  return child
}

try {
  const killed = start()
  await once(killed.stderr, 'data')
  await setTimeout(megabytes * 3)
  killed.kill('SIGKILL')
  await once(killed, 'close')
  const began = performance.now()
  const broker = start()
  await Promise.race([once(broker.stdout, 'data'), once(broker, 'close')])
  const seconds = (performance.now() - began) / 1000
  const [user, system] = readFileSync(`/proc/${broker.pid}/stat`, 'utf8').split(' ').slice(13, 15).map(Number)
  const peakKiB = /VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${broker.pid}/status`, 'utf8'))[1]
  broker.kill()
  await once(broker, 'close')
  console.log(
    `${Math.round(statSync(file).size / 1e6)} MB, ${sessions * perSession} messages: ready after ${seconds.toFixed(1)} s, ` +
      `${(user + system) / 100} s of CPU, at most ${Math.round(peakKiB / 1024)} MiB of memory`,
  )
} finally {
  rmSync(folder, { recursive: true })
}
