// @run first
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { check } from '../prove/checker.ts'
import { freePort, godwit, type Program, type StartedProgram, startGodwit, temporary } from '../../support/program.ts'
import { noMounts } from './machine.ts'
import { TrackedClients } from './tracked-clients.ts'
import { SmallDisk } from './small-disk.ts'
import { caseCount } from '../../support/size.ts'

// Another program repeatedly fills the disk, completely or below the reserve.

const cycles = caseCount(3, 10)
const mebibyte = 2 ** 20
const config = `
logLevel: error
limits: { sysSeconds: 0, inflightMessages: 20 }
store: { segmentBytes: ${mebibyte}, checkpointBytes: ${mebibyte}, reserveBytes: ${2 * mebibyte} }
`

describe.skipIf(noMounts)('a full disk', () => {
  let disk: SmallDisk
  beforeAll(() => {
    disk = new SmallDisk(24)
  })
  afterAll(() => disk.close())

  test(`fills up ${cycles} times, every third time with kill -9`, async () => {
    const clients = new TrackedClients()
    const file = join(temporary(), 'godwit.yaml')
    writeFileSync(file, config)
    const start = async (): Promise<StartedProgram> => {
      const data = join(disk.folder, 'data')
      const started = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--data', data, '--config', file])
      clients.meet(started.port, started.program.code)
      return started
    }
    let { program } = await start()
    const recoveredMs: number[] = []
    const sender = clients.client({ id: 'sender', version: 5 })
    const away = clients.subscriber({ id: 'away', version: 5, receiveMaximum: 10 })
    const gone = clients.subscriber({ id: 'gone', version: 5 })
    const steady = clients.subscriber({ id: 'steady', version: 4 })
    const everybody = [sender, away, gone, steady]
    await clients.connect(...everybody)
    away.subscribe('once/#', 1)
    gone.subscribe('twice/#', 2)
    steady.subscribe('+/x', 1)
    await clients.idle(...everybody)

    for (let cycle = 0; cycle < cycles; cycle++) {
      away.leave()
      gone.leave()
      for (let count = 0; count < 40; count++) {
        if (count % 4 === 0) clients.send(sender, 'twice/x', 2, { bytes: 50_000 })
        else clients.send(sender, 'once/x', 1, { bytes: 50_000 })
      }
      await clients.idle(sender)

      disk.fill(cycle % 2 === 0 ? 0 : mebibyte)
      await untilRefused(clients.port, program)
      await refusesNew(clients, cycle)
      await closesOld(clients, cycle)
      await passesOn(clients, cycle)
      await clients.connect(away)
      await clients.until(() => clients.owedTo(away) === 0)
      for (const client of [sender, away, steady]) client.ping()
      await clients.idle(sender, away, steady)

      if (cycle % 3 === 2) {
        clients.end()
        await program.kill()
        ;({ program } = await start())
        await clients.connect(sender, away, steady)
        await clients.idle(sender, away, steady)
      }

      disk.empty()
      const sinceMs = performance.now()
      await untilAccepted(clients, cycle)
      recoveredMs.push(performance.now() - sinceMs)
      await clients.connect(gone)
      await clients.idle(...everybody)
      await clients.until(() => clients.owed() === 0)
    }

    clients.end()
    await program.kill()
    ;({ program } = await start())
    await clients.connect(...everybody)
    await clients.idle(...everybody)
    for (const topic of ['once/x', 'twice/x']) clients.send(sender, topic, 2, { kind: 'probe' })
    await clients.idle(...everybody)
    // `owed` does not count the probes, which can wait behind the messages that are sent again after the kill.
    const lacksProbe = (): boolean =>
      check(clients.history).findings.some(({ kind }) => kind === 'subscription vanished')
    await clients.until(() => clients.owed() === 0 && !lacksProbe())
    for (const client of everybody) client.ping()
    await clients.idle(...everybody)
    clients.end()
    process.stderr.write(`room again: taken after ${recoveredMs.map((ms) => ms.toFixed(0)).join(', ')} ms\n`)
    expect(check(clients.history).findings).toEqual([])
    expect(program.err.text).toBe('')
  }, 600_000)
})

/** Publishes until the broker refuses a message. Clients without any answer wait for the disk. */
async function untilRefused(port: number, { code }: Program): Promise<void> {
  const clients = new TrackedClients()
  clients.meet(port, code)
  for (let made = 0; clients.history.refused === 0; made++) {
    const prober = clients.client({ id: `prober-${made}`, version: 5, passing: true })
    await clients.connect(prober)
    for (let patience = 20; patience > 0 && clients.history.refused === 0; patience--) {
      const { heard } = prober
      if (prober.publisher.size === 0) {
        patience = 20
        clients.send(prober, 'probing', 1, { retain: true })
      }
      prober.ping()
      await clients.until(() => prober.heard > heard)
    }
  }
  clients.end()
}

/** MQTT 5 clients get a reason code. */
async function refusesNew(clients: TrackedClients, cycle: number): Promise<void> {
  const { refused } = clients.history
  const late = clients.client({ id: `new-${cycle}`, version: 5, passing: true })
  await clients.connect(late)
  for (const topic of ['once/new', 'twice/new']) for (const qos of [1, 2] as const) clients.send(late, topic, qos)
  await clients.idle(late)
  expect(clients.history.refused).toBe(refused + 4)
  late.leave()
}

/** MQTT 3.1.1 has no reason code: the broker sends no acknowledgement and closes the connection. */
async function closesOld(clients: TrackedClients, cycle: number): Promise<void> {
  for (const qos of [1, 2] as const) {
    const old = clients.client({ id: `old-${cycle}-${qos}`, version: 4, passing: true })
    await clients.connect(old)
    const publication = clients.send(old, 'once/old', qos)
    await clients.until(() => old.isOffline)
    expect(publication.ackedAt).toBe(Infinity)
  }
}

/** Messages that need not be stored are delivered. */
async function passesOn(clients: TrackedClients, cycle: number): Promise<void> {
  const publisher = clients.client({ id: `from-${cycle}`, version: 4, passing: true })
  const subscriber = clients.client({ id: `to-${cycle}`, version: 4, passing: true })
  await clients.connect(publisher, subscriber)
  subscriber.subscribe('passing', 1)
  await clients.idle(subscriber)
  const { number } = clients.send(publisher, 'passing', 1)
  await clients.idle(publisher)
  await clients.until(() => subscriber.record.received.includes(number))
  publisher.leave()
  subscriber.leave()
}

/** Publishes until the broker accepts a message. */
async function untilAccepted(clients: TrackedClients, cycle: number): Promise<void> {
  const hopeful = clients.client({ id: `hopeful-${cycle}`, version: 5, passing: true })
  await clients.connect(hopeful)
  for (let taken = false; !taken;) {
    const publication = clients.send(hopeful, 'once/again', 1)
    await clients.idle(hopeful)
    taken = publication.ackedAt < Infinity
  }
  hopeful.leave()
}

test.skipIf(noMounts)('the commands find a broker that has started on a full disk', async () => {
  const disk = new SmallDisk(24)
  onTestFinished(() => disk.close())
  const data = join(disk.folder, 'data')
  const args = ['--listen', 'tcp://127.0.0.1:0', '--data', data, '--admin', `127.0.0.1:${await freePort()}`]
  for (const isFull of [false, true]) {
    if (isFull) disk.fill(0)
    const { program } = await startGodwit(args)
    expect(await godwit(['status', '--data', data]).code).toBe(0)
    program.signal('SIGTERM')
    await program.code
    expect(readdirSync(data)).not.toContain('admin')
  }
})
