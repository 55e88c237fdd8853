// @run first
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { check } from '../prove/checker.ts'
import { payloadOf, type Publication } from '../prove/history.ts'
import { type Program, startGodwit, temporary } from '../../support/program.ts'
import { TrackedClients } from './tracked-clients.ts'

// Starts a broker after its files were damaged.

const config = 'logLevel: info\nlimits: { sysSeconds: 0 }\n'
const bytes = 200

interface Damage {
  readonly name: string
  /** How the first broker ends. After a checkpoint, the log is only read when messages are delivered. */
  readonly end: 'SIGKILL' | 'SIGTERM'
  /** Damages the only log file. */
  readonly harm: (log: Buffer, publications: readonly Publication[]) => Buffer
  /** The lost messages. */
  readonly lost: readonly number[]
}

const flip = (log: Buffer, publications: readonly Publication[]): Buffer => {
  const at = log.indexOf(payloadOf(publications[3]!))
  log[at + bytes / 2]! ^= 1
  return log
}

const damages: readonly Damage[] = [
  { name: 'a torn tail', end: 'SIGKILL', harm: (log) => Buffer.concat([log, log.subarray(40, 140)]), lost: [] },
  { name: 'a flipped bit, found by the start', end: 'SIGKILL', harm: flip, lost: [3] },
  { name: 'a flipped bit, found by a reader', end: 'SIGTERM', harm: flip, lost: [3] },
]

for (const { name, end, harm, lost } of damages)
  test(`${name}: starts, reports the losses, and delivers the remaining messages`, async () => {
    const folder = temporary()
    const data = join(folder, 'data')
    const clients = new TrackedClients()
    const file = join(folder, 'godwit.yaml')
    writeFileSync(file, config)
    const start = async (): Promise<Program> => {
      const { program, port } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--data', data, '--config', file])
      clients.meet(port, program.code)
      return program
    }
    const first = await start()
    const sender = clients.client({ id: 'sender', version: 5 })
    const away = clients.subscriber({ id: 'away', version: 5 })
    const other = clients.subscriber({ id: 'other', version: 4 })
    await clients.connect(sender, away, other)
    away.subscribe('a/+', 1)
    other.subscribe('a/other', 1)
    await clients.idle(away, other)
    away.leave()
    other.leave()
    // Publish one by one, so that each message has its own frame.
    for (let count = 0; count < 6; count++) await clients.publish(sender, count === 5 ? 'a/other' : 'a/x', 1, { bytes })
    clients.end()
    first.signal(end)
    await first.code

    const [segment] = readdirSync(join(data, 'log'))
    const log = join(data, 'log', segment!)
    writeFileSync(log, harm(readFileSync(log), clients.history.publications))

    const second = await start()
    await clients.connect(away, other, sender)
    await clients.until(() => clients.owed() === lost.length)
    for (const client of [away, other, sender]) client.ping()
    await clients.idle(away, other, sender)
    expect(check(clients.history).findings.map(({ what }) => what)).toEqual(
      lost.map((number) => `m${number} (a/x, QoS 1) from sender to away`),
    )
    const damaged = reports(second)
    expect(damaged).toEqual(
      lost.map(() => expect.objectContaining({ copies: 1, sessions: 1, clients: ['away'] }) as unknown),
    )
    for (const { file } of damaged)
      expect(
        readFileSync(join(data, file)).includes(payloadOf(clients.history.publications[3]!).subarray(0, bytes / 2)),
      ).toBe(true)
    if (lost.length === 0) expect(second.err.text).toContain('truncated an incomplete write at the end of the log')
    clients.end()
    second.signal('SIGTERM')
    expect(await second.code).toBe(0)

    // After a checkpoint, the damage is not reported again.
    const third = await start()
    clients.end()
    await third.kill()
    expect(reports(third)).toEqual([])
  })

interface Report {
  readonly file: string
  readonly copies: number
}

/** The damage that a broker has logged. */
function reports({ err }: Program): Report[] {
  const lines = err.text
    .trimEnd()
    .split('\n')
    .filter((line) => line.includes('these messages are lost'))
  return lines.map((line) => JSON.parse(line) as Report)
}
