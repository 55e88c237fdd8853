import type { IPublishPacket } from 'mqtt-packet'
import type { SessionOptions, TestClient } from '../cluster/support/client.ts'
import type { TestCluster } from '../cluster/support/test-cluster.ts'

/** A job takes milliseconds, or fails. */
export type JobResult = number | 'crash' | 'hang'

/** A consumer that runs one job at a time, in the order of arrival. After a crash it connects again. */
export class SequentialWorker {
  /** The jobs that it has begun, and those that it has acknowledged. */
  readonly begun: string[] = []
  readonly done: string[] = []
  /** The jobs of the current connection that are not acknowledged. */
  held: IPublishPacket[] = []
  client!: TestClient

  constructor(
    readonly cluster: TestCluster,
    readonly id: string,
    readonly filters: readonly string[],
    readonly job: (text: string) => JobResult,
  ) {}

  connect(node: string, options: SessionOptions = {}): this {
    const client = (this.client = this.cluster.dial(node, this.id, { ...options, acks: false }))
    const held: IPublishPacket[] = (this.held = [])
    const runNext = (): void => {
      const [packet] = held
      if (packet === undefined) return
      const text = String(packet.payload)
      const result = this.job(text)
      this.begun.push(text)
      if (result === 'hang') return
      this.cluster.time.after(result === 'crash' ? 20 : result, () => {
        if (client.state === 'closed') return
        if (result === 'crash') {
          client.drop()
          return void this.connect(node, options)
        }
        client.answer(held.shift()!)
        this.done.push(text)
        runNext()
      })
    }
    client.onPacket = (packet) => {
      if (packet.cmd === 'connack') for (const filter of this.filters) client.subscribe(filter)
      else if (packet.cmd === 'publish' && held.push(packet) === 1) runNext()
    }
    return this
  }
}

/** The dead letters of a node, as `PAYLOAD REASON COUNT`. */
export function deadLettersOf(cluster: TestCluster, node: string): string[] {
  const { deadLetters } = cluster.machine(node).broker.parts
  return [...deadLetters.numbers()].map((id) => {
    const { message, reason, count } = deadLetters.letter(id)!
    return `${Buffer.from(message.payload()).toString()} ${reason} ${count}`
  })
}
