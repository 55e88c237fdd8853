import type { IConnectPacket } from 'mqtt-packet'
import { expect, onTestFinished, vi } from 'vitest'
import { startBroker, type TestBroker } from '../support/broker.ts'
import { RawClient, type Received, type Transport } from '../support/raw.ts'
import { transports, type Version } from './wire.ts'

// Helpers for the tests of sections 3.3 to 3.11 and 4.3 to 4.9: clients, tables, and the clock of the broker.

/** Connects a client. */
export function join(
  broker: TestBroker,
  clientId: string,
  version: Version = 5,
  connect: Partial<IConnectPacket> = {},
  transport: Transport = 'tcp',
): Promise<RawClient> {
  return RawClient.connect(broker, version, { clientId, ...connect }, transport)
}

/** Connects a client with a persistent session. */
export function joinKept(
  broker: TestBroker,
  clientId: string,
  version: Version = 5,
  properties: Record<string, unknown> = {},
  transport: Transport = 'tcp',
): Promise<RawClient> {
  const kept = version === 5 ? { properties: { sessionExpiryInterval: 3600, ...properties } } : {}
  return join(broker, clientId, version, { clean: false, ...kept }, transport)
}

type Mutable<R extends readonly unknown[]> = R extends readonly [...infer T] ? T : never

/** Calls `run` for each row. An error names its row. */
export async function eachRow<const R extends readonly unknown[]>(
  rows: readonly R[],
  run: (...row: Mutable<R>) => Promise<void> | void,
): Promise<void> {
  for (const row of rows)
    try {
      await run(...(row as unknown as Mutable<R>))
    } catch (fault) {
      throw new Error(`row ${JSON.stringify(row)}: ${String(fault)}`, { cause: fault })
    }
}

/** A packet that violates a rule, for one version or all, and the reason code for MQTT 5 clients. */
export type Fault = readonly [what: string, bytes: Buffer | ((version: Version) => Buffer), reason: number]

/**
 * Checks that each fault closes its connection, over TCP and WebSocket, with the reason code for MQTT 5 clients. The broker must log the
 * violated clause, and no internal error. Other clients must not be affected.
 */
export async function closes(speaking: readonly Version[], faults: readonly Fault[]): Promise<void> {
  const broker = await startBroker({ limits: { topicAliases: 32 } })
  const otherClient = await join(broker, 'bystander')
  await otherClient.subscribe('#')
  let count = 0
  for (const transport of transports)
    for (const version of speaking)
      await eachRow(faults, async (what, bytes, reason) => {
        const client = await join(broker, `bad${count++}`, version, {}, transport)
        client.bytes(typeof bytes === 'function' ? bytes(version) : bytes)
        await client.expectDisconnect(reason)
        const { fields } = broker.log.findLast(({ level }) => level === 'warn')!
        expect(fields, `${what}, ${version}, ${transport}`).toMatchObject({
          client: `bad${count - 1}`,
          clause: expect.stringMatching(/^MQTT-/) as string,
        })
      })
  await otherClient.expectQuiet()
  expect(broker.log.filter(({ level }) => level === 'error')).toEqual([])
}

/** Describes a PUBLISH in one line: `t=payload q1 retain dup`. */
export function publishText(packet: Received): string {
  const { topic, payload, qos, retain, dup } = packet as unknown as {
    topic: string
    payload: Buffer
    qos: number
    retain: boolean
    dup: boolean
  }
  return `${topic}=${payload.toString()} q${qos}${retain ? ' retain' : ''}${dup ? ' dup' : ''}`
}

/** Waits for `count` PUBLISH packets, without other packets in between. Does not acknowledge them. */
export async function publishes(client: RawClient, count: number): Promise<Received[]> {
  const packets: Received[] = []
  while (packets.length < count) packets.push(await client.expect('publish'))
  return packets
}

/** The same, as texts of `publishText`. */
export async function receiveTexts(client: RawClient, count: number): Promise<string[]> {
  return (await publishes(client, count)).map(publishText)
}

/** Acknowledges a PUBLISH completely, depending on its QoS. */
export async function acknowledge(client: RawClient, packet: Received): Promise<void> {
  const { qos, messageId } = packet as unknown as { qos: number; messageId: number }
  if (qos === 1) client.send({ cmd: 'puback', messageId })
  if (qos !== 2) return
  client.send({ cmd: 'pubrec', messageId })
  await client.expect('pubrel')
  client.send({ cmd: 'pubcomp', messageId })
}

/** Waits until the broker has processed all packets of this client, and discards the answers. */
export async function settle(client: RawClient): Promise<void> {
  await client.remaining()
}

/** Publishes payloads to `t` one by one, each after the complete acknowledgement of the previous one. */
export async function publishEach(
  pub: RawClient,
  messages: readonly (readonly [payload: string, qos: number])[],
  options: Record<string, unknown> = {},
): Promise<void> {
  for (const [payload, qos] of messages) {
    pub.publish('t', payload, { qos, messageId: 1, ...options })
    if (qos === 1) await pub.expect('puback')
    if (qos === 2) {
      await pub.expect('pubrec')
      pub.send({ cmd: 'pubrel', messageId: 1 })
      await pub.expect('pubcomp')
    }
  }
}

const hostNow = performance.now.bind(performance)
let aheadMs = 0

function replaceClock(now: () => number): void {
  const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() + aheadMs)
  onTestFinished(() => {
    aheadMs = 0
    spy.mockRestore()
  })
}

/** Until the test ends, only `advanceClock` moves the clock of the broker. So nothing expires because the machine is slow. */
export function stopClock(): void {
  const stoppedMs = Math.ceil(hostNow())
  replaceClock(() => stoppedMs)
}

/** Advances the clock of the broker, which reads the time only from its host. */
export function advanceClock(seconds: number): void {
  if (!vi.isMockFunction(Reflect.get(performance, 'now'))) replaceClock(hostNow)
  aheadMs += seconds * 1000
}
