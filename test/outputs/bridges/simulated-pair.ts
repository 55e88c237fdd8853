import mqttPacket, { type Packet } from 'mqtt-packet'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import type { StreamEvents } from '../../../src/base/host.ts'
import { Bridge } from '../../../src/outputs/bridges/bridge.ts'
import type { BridgeSettings, DialUrl } from '../../../src/outputs/bridges/settings.ts'
import type { BufferDefinition } from '../../../src/outputs/definition.ts'
import type { Outputs } from '../../../src/outputs/outputs.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { Machine } from '../../cluster/support/machine.ts'
import { TestCluster } from '../../cluster/support/test-cluster.ts'
import { OrderedChannel } from '../../sim/ordered-channel.ts'
import { bufferDefinition } from '../../sim/outputs.ts'
import { bridgeSettings, rule } from './simulated-remote.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

export type Side = 'here' | 'there' | 'spare' | 'last'

export const both = (qos: 0 | 1 | 2 = 1) => ({ out: [{ ...rule('t/#'), qos }], in: [{ ...rule('t/#'), qos }] })

/** Two brokers in simulated time. The one `here` has a bridge for `t/#`. The URLs `spare` and `last` add further ones. */
export class SimulatedPair {
  readonly world: TestCluster
  /** Changes or drops the packets that the bridge sends. */
  upstream = (packet: Packet): Packet | undefined => packet
  /** Called for each packet for the bridge. */
  downstream = (_packet: Packet): void => {}
  /** Replaces each packet for the bridge. */
  answers: ((packet: Packet) => Packet[]) | undefined = undefined
  /** The other URLs are not reachable. */
  onlyUrl: string | undefined = undefined
  #outputs!: Outputs
  #isUp = true
  #close = (): void => {}
  readonly #clients = new Map<Side, TestClient>()

  /** @param prepare called for each machine before its first start */
  constructor(
    changes: Partial<BridgeSettings>,
    seed = 1,
    buffer: Partial<BufferDefinition> = {},
    prepare?: (machine: Machine, world: TestCluster) => void,
  ) {
    const settings = { ...bridgeSettings, ...changes }
    const withBroker = (broker: FleetBroker, { name }: Machine): void => {
      if (name !== 'here') return
      this.#outputs = assemblyOf(broker).outputs
      this.#outputs.configure([
        {
          ...bufferDefinition('cloud', buffer),
          kind: 'bridge',
          to: '',
          when: undefined,
          batch: 500,
          fingerprint: '',
          bridged: ['t/#'],
          createSink: (context) => new Bridge(settings, context, this.#dial),
        },
      ])
    }
    const networkConditions = { latencyMs: [1, 8], syncMs: [1, 4], spikeProbability: 0.02 } as const
    this.world = new TestCluster([], { withBroker, networkConditions }, seed)
    for (const side of ['there', 'here', 'spare', 'last'] as const) {
      if ((side === 'spare' || side === 'last') && !settings.urls.includes(side)) continue
      this.world.machines.set(side, new Machine(side, this.world, []))
      prepare?.(this.world.machine(side), this.world)
      this.#start(side)
    }
  }

  publish(
    side: Side,
    topic: string,
    text: string,
    qos: 0 | 1 | 2 = 1,
    more: { retain?: boolean; expiry?: number } = {},
  ) {
    const client = this.#clients.get(side)!
    const id = client.publish(topic, text, qos, { retain: true, ...more })
    if (qos > 0) this.world.until(() => client.hasAck(id))
  }

  /** `TOPIC PAYLOAD` of the retained messages. */
  retained(side: Side): string[] {
    return [...this.world.machine(side).broker.parts.retained.all()]
      .filter(({ topic }) => topic.name.startsWith('t/'))
      .map((message) => `${message.topic.name} ${Buffer.from(message.payload()).toString()}`)
  }

  /** @returns gives `TOPIC PAYLOAD` of the messages that are published from now on */
  watch(side: Side): () => string[] {
    const client = this.world.client(side, 'watcher')
    this.world.subscribe(client, 't/#', 1)
    this.world.run(50)
    const { length } = client.received
    return () => client.received.slice(length).map(({ topic, text }) => `${topic} ${text}`)
  }

  trace(print: (line: string) => void): void {
    const show = (arrow: string, packet: object): void => {
      const { cmd, messageId, topic, payload, retain, subscriptions } = packet as Record<string, string>
      print(
        [
          this.world.time.now().toFixed(0),
          arrow,
          cmd,
          messageId,
          topic,
          payload,
          retain,
          JSON.stringify(subscriptions),
        ].join(' '),
      )
    }
    this.upstream = (packet) => (show('>', packet), packet)
    this.downstream = (packet) => show('<', packet)
  }

  cut(): void {
    this.#isUp = false
    this.#close()
  }

  heal(): void {
    this.#isUp = true
  }

  /** Ends the interruption and the back-off. */
  reconnect(thenMs = 6000): void {
    this.world.run(20)
    this.heal()
    this.world.machine('here').process.enter(() => this.#outputs.hosted.get('cloud')?.resume())
    this.world.run(thenMs)
  }

  restart(side: Side, how: 'kill' | 'power' = 'kill'): void {
    this.#close()
    this.world.crash(side, how)
    this.#start(side)
  }

  /** As a restart of a broker without persistence. */
  loseData(side: Side): void {
    this.#close()
    this.world.crash(side, 'kill')
    this.world.machine(side).replaceDisk()
    this.#start(side)
  }

  #start(side: Side): void {
    this.world.starts++
    this.world.machine(side).startAlone()
    this.#clients.set(side, this.world.client(side, 'device'))
  }

  readonly #dial: DialUrl = (url, opened, failed) => {
    const remote = this.world.machine(url === 'spare' || url === 'last' ? url : 'there')
    const { world } = this
    const [near, far] = [world.machine('here'), remote].map(({ process }) => process)
    const [up, down] = [new OrderedChannel(world.time), new OrderedChannel(world.time)]
    const parser = mqttPacket.parser()
    let answers = mqttPacket.parser()
    let bridge: StreamEvents | undefined
    let broker: StreamEvents | undefined
    let protocolVersion = 4
    const toBroker = (run: () => void): void => up.send(world.latencyMs(), () => far!.enter(run))
    const toBridge = (run: () => void): void => down.send(world.latencyMs(), () => near!.enter(run))
    const close = (): void => {
      if (up.cut) return
      up.cut = down.cut = true
      world.time.after(1, () => (near!.enter(() => bridge?.closed()), far!.enter(() => broker?.closed())))
    }
    const accept = (): StreamEvents =>
      remote.broker.accept({
        remote: 'bridge',
        pause() {},
        end: () => toBridge(close),
        destroy: close,
        write: (bytes, written) => {
          const copy = Buffer.from(bytes)
          world.time.after(0, () => far!.enter(written))
          toBridge(() => (answers.parse(Buffer.from(copy)), this.answers ?? bridge!.data(copy)))
        },
      })
    parser.on('packet', (sent: Packet) => {
      if (sent.cmd === 'connect') {
        protocolVersion = sent.protocolVersion!
        answers = mqttPacket.parser({ protocolVersion }).on('packet', (packet) => {
          this.downstream(packet)
          for (const answer of this.answers?.(packet) ?? [])
            bridge!.data(mqttPacket.generate(answer, { protocolVersion }))
        })
      }
      const packet = this.upstream(sent)
      if (packet) toBroker(() => (broker ??= accept()).data(mqttPacket.generate(packet, { protocolVersion })))
    })
    const write = (bytes: Uint8Array): void => void parser.parse(Buffer.from(bytes))
    const stream = { remote: 'there', write, pause() {}, end: () => toBroker(close), destroy: close }
    world.time.after(2, () =>
      near!.enter(() => {
        if (up.cut) return
        if (!this.#isUp || url !== (this.onlyUrl ?? url) || far !== remote.process) return failed(new Error('no route'))
        this.#close = close
        bridge = opened(stream)
      }),
    )
    return close
  }
}
