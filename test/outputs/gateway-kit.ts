import type { FleetBroker } from '../../src/fleet/fleet-broker.ts'
import type { BufferDefinition } from '../../src/outputs/definition.ts'
import type { SendResult, Sink } from '../../src/outputs/sink.ts'
import type { Machine } from '../cluster/support/machine.ts'
import { assemblyOf } from '../cluster/support/node.ts'
import type { TestCluster } from '../cluster/support/test-cluster.ts'
import { bufferDefinition } from '../sim/outputs.ts'

const unavailable: SendResult = { type: 'retry', why: 'HTTP 503', symptom: 'unanswered', isUnavailable: true }

/** The output `hook` in a simulated cluster, with a gateway that is down for the topic `t/shard`. Pass `attach` as `withBroker`. */
export class GatewayOutput {
  isDown = true
  /** The accepted texts of `t/shard`. */
  readonly ofShard: string[] = []
  readonly sentToShard = Array.from({ length: 10 }, (_, n) => `m${n}`)
  readonly #buffer: BufferDefinition

  constructor(buffer: Partial<BufferDefinition> = {}) {
    this.#buffer = bufferDefinition('hook', buffer)
  }

  readonly attach = (broker: FleetBroker, machine: Machine): void => {
    const target = { kind: 'webhook', to: '', when: undefined, batch: 1, fingerprint: '' }
    assemblyOf(broker).outputs.configure([{ ...this.#buffer, ...target, createSink: () => this.#sink(machine) }])
  }

  /** Publishes `sentToShard` between other messages, until all are deferred. */
  defer(cluster: TestCluster): void {
    const device = cluster.client('a', 'device')
    for (const text of this.sentToShard)
      for (const topic of ['t/shard', 't/x', 't/y']) {
        cluster.publish(device, topic, [text])
        cluster.run(500)
      }
  }

  #sink({ process, testCluster }: Machine): Sink {
    const later = (run: () => void): void => void testCluster.time.after(5, () => process.enter(run))
    return {
      window: 1,
      defersTopics: true,
      open: (done) => later(() => done({ type: 'open' })),
      close() {},
      batch: () => {
        const texts: string[] = []
        const answer = (): SendResult => {
          if (this.isDown && texts.length > 0) return unavailable
          this.ofShard.push(...texts)
          return { type: 'confirmed' }
        }
        return {
          isFull: false,
          add({ message }) {
            if (message.topic.name === 't/shard') texts.push(Buffer.from(message.payload()).toString())
          },
          send: (_, done) => later(() => done(answer())),
          preview: () => [],
        }
      },
    }
  }
}
