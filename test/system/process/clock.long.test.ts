import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Socket } from 'node:net'
import { pathToFileURL } from 'node:url'
import type { IConnectPacket } from 'mqtt-packet'
import { describe, expect, test } from 'vitest'
import { dialed, introduced, type Transport, transports } from '../../base/platform/net/kit.ts'
import type { TestBroker } from '../../support/broker.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { type Program, root, startGodwit, temporary } from '../../support/program.ts'
import { connectPacket, RawClient } from '../../support/raw.ts'

// SIGSTOP and changes of the wall clock must not disconnect clients or expire data early, and must not delay wills and session expiry.

/** FREEZE_SECONDS=60 runs all cases with a longer SIGSTOP, as `npm run abuse` does. */
const { FREEZE_SECONDS: whole } = process.env
const frozenSeconds = Number(whole ?? 7)
const day = 24 * 3600
/** An expiry time that no case reaches. */
const longSeconds = frozenSeconds + 30

interface Fault {
  readonly name: string
  /** Successive offsets of the wall clock in seconds. */
  readonly shifts?: readonly number[]
  readonly frozen?: boolean
}

const single: readonly Fault[] = [
  { name: `SIGSTOP for ${frozenSeconds} s`, frozen: true },
  { name: 'the wall clock jumps forward by a day', shifts: [day] },
  { name: 'the wall clock jumps back by a day', shifts: [-day] },
]
const together: readonly Fault[] = [
  { name: 'the wall clock jumps forward by a day, then back by two', shifts: [day, -day] },
  { name: `SIGSTOP for ${frozenSeconds} s, while the wall clock jumps forward by a day`, shifts: [day], frozen: true },
]

/** A broker process with connected clients, queued messages, sessions and wills that are about to expire. */
class Scenario {
  readonly #steady: RawClient[] = []
  readonly #pings: NodeJS.Timeout[] = []
  #wills!: RawClient
  #publisher!: RawClient
  /** Connections that have not sent CONNECT yet. */
  #late!: readonly (readonly [Transport, Socket])[]
  readonly #welcomed: Promise<unknown>[] = []

  private constructor(
    readonly broker: TestBroker,
    readonly program: Program,
    readonly folder: string,
  ) {}

  static async begin(shifts: readonly number[], isFrozen = false): Promise<Scenario> {
    const folder = temporary()
    const { cert, key } = await makeCertificates()
    writeFileSync(join(folder, 'cert.pem'), cert)
    writeFileSync(join(folder, 'key.pem'), key)
    const scenario = await Scenario.#start(folder, { SHIFTS: shifts.join() }, isFrozen)
    await scenario.#fill(isFrozen)
    return scenario
  }

  /** Kills the broker and starts it again with the same data and a clock that is wrong by `shifted` seconds. */
  async restart(shifted: number): Promise<Scenario> {
    for (const timer of this.#pings) clearInterval(timer)
    this.program.signal('SIGKILL')
    await this.program.ended()
    return await Scenario.#start(this.folder, { SHIFTED: String(shifted) })
  }

  static async #start(folder: string, shifted: Record<string, string>, isFrozen = false): Promise<Scenario> {
    const config = join(folder, 'godwit.yaml')
    const tls = 'tls: { cert: cert.pem, key: key.pem }'
    // The connect timeout is shorter than the fault, which it must not count. A handshake can take a second on a busy machine.
    writeFileSync(
      config,
      `listeners: [${transports.map((name) => `{ url: '${name}://127.0.0.1:0'${/tls|wss/.test(name) ? `, ${tls}` : ''} }`).join()}]
admin: { listen: off }
limits: { connectSeconds: ${isFrozen ? 6 : longSeconds}, sysSeconds: 0 }
`,
    )
    const clock = pathToFileURL(join(root, 'test/support/shifted-clock.mjs')).href
    const env = { NODE_OPTIONS: `--import ${clock}`, ...shifted }
    const args = ['--config', config, '--data', join(folder, 'data')]
    const { port, urls, program } = await startGodwit(args, { env })
    const [, tlsUrl, ws, wss] = urls
    return new Scenario({ port, tls: tlsUrl, ws, wss } as TestBroker, program, folder)
  }

  async #fill(isFrozen: boolean): Promise<void> {
    this.#wills = await this.#client('wills')
    await this.#wills.subscribe('wills/#', 1)
    this.#publisher = await this.#client('publisher')
    // The fault must outlast one and a half keep-alives, which must be long enough for a busy test process.
    for (const keepAlive of isFrozen ? [4, 10] : [10, 60]) {
      const client = await this.#client(`steady ${keepAlive}`, { keepalive: keepAlive })
      this.#steady.push(client)
      // The clients keep sending PINGREQ while the broker is stopped.
      this.#pings.push(setInterval(() => client.bytes('c000'), 500))
    }
    const away = await this.#client('away', { properties: { sessionExpiryInterval: longSeconds } })
    await away.subscribe('queued', 1)
    await away.drop()
    const expiring = { qos: 1, messageId: 1, properties: { messageExpiryInterval: longSeconds } }
    for (const [topic, retain] of [
      ['queued', false],
      ['retained', true],
    ] as const) {
      this.#publisher.publish(topic, 'x', { ...expiring, retain })
      await this.#publisher.expect('puback')
    }
    await this.#dropClient('later', longSeconds)
    this.#late = await Promise.all(
      transports.map(async (transport) => [transport, await dialed(this.broker, transport)] as const),
    )
    // Expires during the fault, or right after it.
    await this.#dropClient('due', 1)
  }

  /** Drops a client whose will is published, and whose session expires, after `seconds`. */
  async #dropClient(name: string, seconds: number): Promise<void> {
    const client = await this.#client(name, {
      properties: { sessionExpiryInterval: seconds },
      will: {
        topic: `wills/${name}`,
        payload: Buffer.from('x'),
        qos: 1,
        retain: false,
        properties: { willDelayInterval: seconds },
      },
    })
    await client.drop()
  }

  /** Causes the fault, and waits for its end. */
  async cause({ frozen = false, shifts = [] }: Fault): Promise<void> {
    if (frozen) this.program.signal('SIGSTOP')
    for (const [transport, socket] of this.#late) this.#welcomed.push(introduced(socket, transport))
    this.#publisher.publish('meanwhile', 'x', { qos: 1, messageId: 2 })
    for (const shift of shifts) {
      this.program.signal('SIGUSR2')
      if (!frozen) await this.program.err.until(`the clock is off by ${shift} s`)
    }
    if (!frozen) return
    await new Promise((resolve) => setTimeout(resolve, frozenSeconds * 1000))
    this.program.signal('SIGCONT')
  }

  /** After a restart: checks that the data from before the clock change still exists. */
  async checkStored(): Promise<void> {
    this.#publisher = await this.#client('publisher')
    await this.#checkLong()
  }

  /** Waits for the PUBACK of a stored message: earlier changes are then on disk too. */
  async flush(): Promise<void> {
    this.#publisher.publish('written', 'x', { qos: 1, messageId: 3, retain: true })
    for (const id of [2, 3]) expect((await this.#publisher.expect('puback')).messageId).toBe(id)
  }

  async check(): Promise<void> {
    await this.#will('due')
    // Timers that start after the fault work as well.
    await this.#dropClient('after', 1)
    await this.#will('after')
    expect((await this.#publisher.expect('puback')).messageId).toBe(2)
    for (const [at, end] of (await Promise.all(this.#welcomed)).entries())
      expect([transports[at], end]).toEqual([transports[at], expect.any(Function)])
    for (const timer of this.#pings) clearInterval(timer)
    for (const client of this.#steady) {
      client.packets.length = 0
      await client.expectQuiet()
      expect(client.closed).toBe(false)
    }
    await this.#checkLong()
    expect((await this.#returns('due')).sessionPresent).toBe(false)
    await this.#wills.expectQuiet()
  }

  /** Checks that nothing with an expiry of `longSeconds` has expired. */
  async #checkLong(): Promise<void> {
    const { away, sessionPresent } = await this.#returns('away')
    expect(sessionPresent).toBe(true)
    expect(await away.expect('publish')).toMatchObject({ topic: 'queued' })
    await this.#publisher.subscribe('retained')
    const { properties } = await this.#publisher.expect('publish')
    expect((properties as { messageExpiryInterval: number }).messageExpiryInterval).toBeGreaterThan(0)
    expect((await this.#returns('later')).sessionPresent).toBe(true)
  }

  async #will(name: string): Promise<void> {
    const will = await this.#wills.expect('publish')
    expect(will.topic).toBe(`wills/${name}`)
    this.#wills.send({ cmd: 'puback', messageId: will.messageId as number })
  }

  async #returns(clientId: string): Promise<{ away: RawClient; sessionPresent: boolean }> {
    const away = await RawClient.open(this.broker)
    away.send(connectPacket(5, { clientId, clean: false, properties: { sessionExpiryInterval: 60 } }))
    const { sessionPresent } = await away.expect('connack')
    return { away, sessionPresent: sessionPresent as boolean }
  }

  #client(clientId: string, more: Partial<IConnectPacket> = {}): Promise<RawClient> {
    return RawClient.connect(this.broker, 5, { clientId, clean: true, ...more })
  }
}

describe('no client is disconnected and nothing expires early', () => {
  for (const fault of whole === undefined ? together : [...single, ...together])
    test(fault.name, { timeout: 30_000 + frozenSeconds * 1000 }, async () => {
      const scenario = await Scenario.begin(fault.shifts ?? [], fault.frozen)
      await scenario.cause(fault)
      await scenario.check()
      expect(scenario.program.err.text).not.toMatch(/error|warn/i)
    })
})

describe('a restart after a clock change keeps sessions and messages', () => {
  const jumps = [
    ['forward by a day', [day]],
    ['forward by 50 years, then back by one', [50 * 365 * day, 49 * 365 * day]],
  ] as const
  test.each(whole === undefined ? jumps.slice(0, 1) : jumps)(
    '%s',
    { tags: ['full'], timeout: 30_000 },
    async (_, shifts) => {
      const scenario = await Scenario.begin(shifts)
      await scenario.cause({ name: '', shifts })
      await scenario.flush()
      const next = await scenario.restart(shifts.at(-1)!)
      await next.checkStored()
      // The certificate of the test expires within 50 years.
      const lines = next.program.err.text
        .split('\n')
        .filter((line) => !/cert\.pem (has expired \(|expired at )/.test(line))
      expect(lines.join('\n')).not.toMatch(/error|warn/i)
    },
  )
})
