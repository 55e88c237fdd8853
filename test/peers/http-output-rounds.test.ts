import { execFileSync } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { receiver } from '../support/http-outputs.ts'
import { canMount } from '../support/mounts.ts'
import { outputRounds } from '../support/output-rounds.ts'
import { freePort, temporary } from '../support/program.ts'
import { caseCount, givenSeed } from '../support/size.ts'
import { Influxd } from './influxd.ts'

const seed = givenSeed ?? 0
const rounds = caseCount(5, 5, 100)
const timeout = 300_000 + rounds * 20_000

test.runIf(canMount)('InfluxDB and godwit fail: no message is lost, doubled or out of order', { timeout }, async () => {
  const disk = temporary()
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=32m', 'tmpfs', disk])
  onTestFinished(() => void execFileSync('umount', [disk]))
  const server = await Influxd.create('', disk)
  const filler = join(disk, 'filler')
  await outputRounds({
    config: `outputs: { points: { filter: 'rounds/#', to: '${server.to}' } }`,
    rounds,
    seed,
    isExactlyOnce: true,
    destination: {
      kill: () => server.end('SIGKILL'),
      stop: () => server.end('SIGTERM'),
      start: () => server.start(),
      pause: () => server.signal('SIGSTOP'),
      resume: () => server.signal('SIGCONT'),
      fill: () => expect(() => writeFileSync(filler, Buffer.alloc(33 * 2 ** 20))).toThrow('ENOSPC'),
      // After a failed write of its log, InfluxDB refuses points until it is restarted. That start cuts off the incomplete
      // entry, and InfluxDB 1.6 loses the points that it confirms from then until the next start. So godwit cannot reach it then.
      async free() {
        await server.end('SIGKILL')
        rmSync(filler)
        await server.start(await freePort())
        await server.end('SIGKILL')
        await server.start()
      },
      received: async () => (await server.query('select n from points')).map(({ n }) => Number(n)),
    },
  })
})

test('a webhook and godwit fail: a receiver that drops known ids has each message once', { timeout }, async () => {
  let state: 'up' | 'down' | 'paused' | 'full' = 'up'
  const waiting: (() => void)[] = []
  const byId = new Map<string, number>()
  const { url } = await receiver((response, { body }) => {
    if (state === 'full') return response.writeHead(503).end()
    for (const { id, payload } of JSON.parse(body.toString()) as { id: string; payload: { n: number } }[])
      if (!byId.has(id)) byId.set(id, payload.n)
    // The messages are stored, but godwit does not learn it.
    if (state === 'down') return response.destroy()
    return state === 'paused' ? waiting.push(() => response.end()) : response.end()
  })
  const recover = (): void => {
    state = 'up'
    for (const answer of waiting.splice(0)) answer()
  }
  await outputRounds({
    config: `outputs: { hook: { filter: 'rounds/#', to: '${url}', batch: 100 } }`,
    rounds: caseCount(3, 3, 100),
    seed,
    isExactlyOnce: true,
    destination: {
      ...{ kill: () => (state = 'down'), pause: () => (state = 'paused'), fill: () => (state = 'full') },
      ...{ start: recover, resume: recover, free: recover },
      received: () => [...byId.values()],
    },
  })
})
