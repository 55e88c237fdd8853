// Failed log-ins: whether their duration reveals which users exist, and how much they slow down connected clients.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { monitorEventLoopDelay, performance } from 'node:perf_hooks'
import { PasswordAuthenticator, PasswordTable, PasswordCheck } from '../../dist/clients/access/login/passwords.js'
import { Chain } from '../../dist/clients/access/login/chain.js'
import { hashPassword, parseHash } from '../../dist/clients/access/login/password-hash.js'
import { createBroker } from '../../dist/index.js'
import { digests } from '../../dist/base/platform/passwords/digests.js'
import { random } from '../../dist/base/platform/host.js'
import { PasswordPool } from '../../dist/base/platform/passwords/password-pool.js'
import mqtt from 'mqtt'

const at = (sorted, part) => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))]
const inOrder = (numbers) => [...numbers].sort((a, b) => a - b)

const timing = {
  row: 16,
  name: 'log-in with a wrong password: difference between known and unknown users',
  async run({ full }) {
    const pool = new PasswordPool({ threads: 1 })
    const hash = parseHash(await hashPassword(pool, random, Buffer.from('right')))
    const check = new PasswordCheck(pool, digests, random)
    const chain = new Chain(
      [new PasswordAuthenticator('users', new PasswordTable([['known', { password: hash }]]), check)],
      check,
    )
    const times = { known: [], unknown: [] }
    for (let attempt = 0; attempt < (full ? 1000 : 120); attempt++)
      // Alternating, so that other load on the machine affects both.
      for (const username of attempt % 2 ? ['known', 'unknown'] : ['unknown', 'known']) {
        const password = Buffer.from(`wrong ${attempt}`)
        const startMs = performance.now()
        await chain.authenticate({ clientId: 'c', username, password, remote: '127.0.0.1:1', protocol: 'tcp' })
        times[username].push(performance.now() - startMs)
      }
    await pool.close()
    const [known, unknown] = [times.known, times.unknown].map((all) => at(inOrder(all), 0.5))
    const figure = Math.round((Math.abs(known - unknown) / known) * 1000) / 10
    return { figure, unit: `% of ${known.toFixed(1)} ms (median)`, limit: 5, ok: figure < 5 }
  },
}

/** Publishes 100 messages per second with QoS 1. @returns the sorted times until PUBACK in milliseconds */
async function ackTimesMs(client, seconds) {
  const times = []
  for (let n = 0; n < seconds * 100; n++) {
    const startMs = performance.now()
    await client.publishAsync('t', 'x', { qos: 1 })
    times.push(performance.now() - startMs)
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, 10 - (performance.now() - startMs))))
  }
  return inOrder(times)
}

const guessing = {
  row: 'log-ins',
  name: '500 failed log-ins per second: p99 of PUBACK for other clients',
  async run({ full }) {
    const seconds = full ? 60 : 5
    const folder = mkdtempSync(join(tmpdir(), 'godwit-log-ins-'))
    const pool = new PasswordPool({ threads: 1 })
    const hash = await hashPassword(pool, random, Buffer.from('right'))
    await pool.close()
    writeFileSync(join(folder, 'users.yaml'), JSON.stringify({ users: { anna: { password: hash } } }), { mode: 0o600 })
    writeFileSync(join(folder, 'godwit.yaml'), 'auth: { users: users.yaml }\n')
    const broker = await createBroker({
      listen: 'tcp://127.0.0.1:0',
      data: join(folder, 'data'),
      config: join(folder, 'godwit.yaml'),
    })
    const url = broker.listeners[0].url.replace('tcp', 'mqtt')
    const client = await mqtt.connectAsync(url, { username: 'anna', password: 'right', protocolVersion: 5 })
    const delay = monitorEventLoopDelay({ resolution: 1 })
    try {
      const alone = at(await ackTimesMs(client, seconds), 0.99)
      let attempts = 0
      let answered = 0
      const guess = () => {
        // Each attempt has another user name, because the broker delays repeated failures of one user.
        const username = attempts % 2 ? `u${attempts}` : `anna${attempts}`
        attempts++
        const guesser = mqtt.connect(url, { username, password: `wrong ${attempts}`, reconnectPeriod: 0 })
        guesser.on('error', () => answered++).on('close', () => guesser.end(true))
      }
      const begunMs = performance.now()
      const timer = setInterval(() => {
        for (const due = ((performance.now() - begunMs) / 1000) * 500; attempts < due;) guess()
      }, 10)
      delay.enable()
      const beside = at(await ackTimesMs(client, seconds), 0.99)
      clearInterval(timer)
      const stallMs = delay.max / 1e6
      const unit = `ms, ${alone.toFixed(1)} without log-ins; ${attempts} attempts, ${answered} refused; longest stall of broker and clients ${stallMs.toFixed(0)} ms`
      return { figure: Math.round(beside * 10) / 10, unit, limit: 200, ok: beside < 200 && answered > 0 }
    } finally {
      await client.endAsync(true)
      await broker.close()
      rmSync(folder, { recursive: true })
    }
  },
}

export default [timing, guessing]
