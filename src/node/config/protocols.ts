import type { Broker } from '../../broker/broker.ts'
import type { ProtocolServer } from '../../clients/connections/protocol-server.ts'
import { lazyModule } from '../../base/platform/process/descriptors.ts'

/** How clients reach a listener. */
export type Transport = 'tcp' | 'tls' | 'ws' | 'wss' | 'unix'

/** The keys of a listener that only some protocols have. */
export const protocolKeys = ['advertise', 'autoCreateTopics'] as const

/** Builds the server of a protocol, before the broker is restored. */
export type CreateServer = (broker: Broker) => ProtocolServer

export interface Protocol {
  /** The name of the protocol in messages. */
  readonly title: string
  /** The schemes of listener URLs, in lower case, each with its default port. A transport has at most one scheme. */
  readonly schemes: readonly (readonly [scheme: string, transport: Exclude<Transport, 'unix'>, port: number])[]
  readonly keys?: readonly (typeof protocolKeys)[number][]
  /** The nodes of a cluster must have the same listeners for this protocol, or an alarm begins. */
  readonly isOnAllNodes?: true
  /** Imports the code of the protocol, only if a listener needs it. The broker calls the `tick` of the server. */
  readonly load?: () => Promise<CreateServer>
}

interface ProtocolUser {
  readonly protocol?: string
  readonly stomp?: boolean | undefined
}

const loadKafka = lazyModule(() => import('../../protocols/kafka/server.ts'))
const loadAmqp = lazyModule(() => import('../../protocols/amqp/server.ts'))
const loadStomp = lazyModule(() => import('../../protocols/stomp/server.ts'))

/** The protocols of clients by name. A further protocol needs a row here, and its server in a folder of its own. */
export const protocols: Readonly<Record<string, Protocol>> = {
  // MQTT has no loader, because each broker has its server.
  mqtt: {
    title: 'MQTT',
    schemes: [
      ['tcp', 'tcp', 1883],
      ['tls', 'tls', 8883],
      ['ws', 'ws', 8083],
      ['wss', 'wss', 8084],
    ],
  },
  kafka: {
    title: 'Kafka',
    schemes: [
      ['kafka', 'tcp', 9092],
      ['kafkas', 'tls', 9093],
    ],
    keys: ['advertise', 'autoCreateTopics'],
    // Only its own node serves a partition to Kafka clients.
    isOnAllNodes: true,
    async load() {
      const { KafkaServer } = await loadKafka()
      return (broker: Broker) => new KafkaServer(broker)
    },
  },
  amqp: {
    title: 'AMQP',
    schemes: [
      ['amqp', 'tcp', 5672],
      ['amqps', 'tls', 5671],
    ],
    // Only a node with the listener knows the exchanges, and answers calls for its queues.
    isOnAllNodes: true,
    async load() {
      const { AmqpServer } = await loadAmqp()
      return (broker: Broker) => new AmqpServer(broker)
    },
  },
  stomp: {
    title: 'STOMP',
    schemes: [
      ['stomp', 'tcp', 61_613],
      ['stomps', 'tls', 61_614],
    ],
    // STOMP uses the exchanges and queues of AMQP.
    isOnAllNodes: true,
    async load() {
      const { StompServer } = await loadStomp()
      return (broker: Broker) => new StompServer(broker)
    },
  },
}

/** The key of an address in `protocols` and in `Broker.protocols`. */
export function protocolNameOf({ protocol = 'mqtt' }: { readonly protocol?: string }): string {
  return protocol
}

export function protocolOf(address: { readonly protocol?: string }): Protocol {
  return protocols[protocolNameOf(address)]!
}

/** Whether MQTT packets travel in TLS records or WebSocket frames, whose boundaries a client notices. */
export function hasPacketBoundaries(address: { readonly protocol?: string; readonly transport: Transport }): boolean {
  return protocolNameOf(address) === 'mqtt' && address.transport !== 'tcp' && address.transport !== 'unix'
}

/** With the key `stomp`, a WebSocket listener has two protocols. */
export function protocolNamesOf(listener: ProtocolUser): readonly string[] {
  return listener.stomp ? [protocolNameOf(listener), 'stomp'] : [protocolNameOf(listener)]
}

/** Loads the protocols that the listeners use. */
export async function loadProtocols(listeners: readonly ProtocolUser[]): Promise<ReadonlyMap<string, CreateServer>> {
  const loaded = new Map<string, CreateServer>()
  for (const name of listeners.flatMap(protocolNamesOf)) {
    const { load } = protocols[name]!
    if (load) loaded.set(name, await load())
  }
  return loaded
}
