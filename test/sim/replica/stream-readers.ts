import assert from 'node:assert/strict'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { kafkaOf, KafkaTestClient } from '../../protocols/kafka/support/client.ts'
import { fetched } from '../../protocols/kafka/support/record-batches.ts'
import type { SimulatedTable } from '../outputs.ts'
import type { Deployment } from './deployment.ts'
import type { OffsetChecker } from './offset-checker.ts'

/** Shows each message that it gets to the checker, and continues after its last offset. */
export interface Reader {
  readonly name: string
  readonly received: ReadonlySet<string>
  /** Reads on, and connects again if necessary. */
  poll(): void
}

/** Waits until all readers have these messages. @throws if one has skipped a message */
export function deliverTo(readers: readonly Reader[], site: Deployment, texts: readonly string[]): void {
  const problem = (): string | undefined => {
    for (const { name, received } of readers)
      for (const text of texts) if (!received.has(text)) return `${text} is lost for ${name}`
    return undefined
  }
  for (let ms = 0; ms < 60_000 && problem() !== undefined; ms += 500) {
    for (const reader of readers) reader.poll()
    site.run(500)
  }
  assert(problem() === undefined, problem())
}

/** An MQTT client without a session, which resumes with `stream-offset`. */
export function mqttReader(site: Deployment, checker: OffsetChecker, stream: string, name = 'the MQTT reader'): Reader {
  const received = new Set<string>()
  let next = 0
  let link: { readonly client: TestClient; readonly isAlive: () => boolean } | undefined
  const poll = (): void => {
    if (link?.isAlive() && link.client.state !== 'closed' && (link.client.granted ?? 0) < 0x80) return
    if (link?.isAlive()) link.client.drop()
    if (site.ready.length === 0) return
    const machine = site.random.pick(site.ready)
    const { process } = machine
    const client = site.dial(machine.name, name, site.logInOf(name))
    client.onPacket = (packet) => {
      if (packet.cmd === 'connack' && packet.reasonCode === 0)
        client.subscribe(`$stream/${stream}`, 1, { 'stream-offset': String(next) })
      if (packet.cmd !== 'publish') return
      const offset = Number(packet.properties!.userProperties!['stream-offset'])
      const text = String(packet.payload).trimEnd()
      checker.saw(`${stream}-0`, offset, text)
      received.add(text)
      next = offset + 1
    }
    link = { client, isAlive: () => machine.process === process }
  }
  return { name, received, poll }
}

export function kafkaReader(site: Deployment, checker: OffsetChecker, stream: string, partitions: number): Reader {
  const received = new Set<string>()
  const next = Array.from({ length: partitions }, () => 0)
  const read = (client: KafkaTestClient, index: number): void => {
    const { errorCode, records } = fetched(client, next[index], { name: stream, index })
    // As with `auto.offset.reset=earliest`.
    if (errorCode === ErrorCode.offsetOutOfRange) next[index] = 0
    for (const { offset, value } of records) {
      checker.saw(`${stream}-${index}`, offset, String(value))
      received.add(String(value))
      next[index] = offset + 1
    }
  }
  const poll = (): void => {
    for (const { broker } of site.ready) {
      const client = new KafkaTestClient(kafkaOf(broker), (isDone) => site.until(isDone))
      for (const index of next.keys()) read(client, index)
      client.close()
    }
  }
  return { name: `the Kafka reader of ${stream}`, received, poll }
}

export function outputReader(table: SimulatedTable, checker: OffsetChecker, output: string): Reader {
  const received = new Set<string>()
  const poll = (): void => {
    for (const { offset, text } of table.rows.splice(0)) {
      checker.saw(output, offset, text)
      received.add(text)
    }
  }
  return { name: `the output ${output}`, received, poll }
}
