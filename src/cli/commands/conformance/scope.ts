import { randomBytes } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { IConnackPacket, IConnectPacket, ISubscription } from 'mqtt-packet'
import { toolClientId, toolProperty } from '../../../mqtt/tool-declaration.ts'
import { reasonWords } from '../../support/client/fault.ts'
import type { ClientSettings } from '../../support/client/settings.ts'
import { openStream } from '../../support/client/stream.ts'
import type { ConformanceFlags } from '../conformance.ts'
import { CliError, Exit } from '../../support/io.ts'
import { CheckClient, UnsupportedFeature } from './client.ts'

export type BrokerFeatures = NonNullable<IConnackPacket['properties']>

export interface ConformanceCheck {
  readonly title: string
  /** Number of the clause by protocol level: 4 is MQTT 3.1.1. */
  readonly clauses: { readonly 4?: string; readonly 5?: string }
  /** Rejects when the check fails. */
  readonly run: (scope: CheckScope) => Promise<void>
}

export function check(title: string, clauses: ConformanceCheck['clauses'], run: ConformanceCheck['run']) {
  return { title, clauses, run }
}

/** @throws when the values differ */
export function expectEqual(what: string, actual: unknown, expected: unknown): void {
  if (isDeepStrictEqual(actual, expected)) return
  const found = actual === undefined ? 'none' : JSON.stringify(actual).slice(0, 200)
  throw new Error(`${what}: expected ${JSON.stringify(expected)}, got ${found}`)
}

const toolName = 'conformance'

/** The topic, the clients and the persistent session of one check. */
export class CheckScope {
  readonly id: string
  readonly topic: string
  /** What CONNACK of the broker states. */
  features: BrokerFeatures = {}
  readonly #settings: ClientSettings
  readonly #version: 4 | 5
  readonly #timeoutMs: number
  readonly #clients: CheckClient[] = []
  #hasSession = false
  #hasRetained = false

  /** @param hasToolIds false: the ids have up to 23 letters and digits, which every broker accepts [MQTT-3.1.3-5] */
  constructor(settings: ClientSettings, version: 4 | 5, { prefix, timeout }: ConformanceFlags, hasToolIds: boolean) {
    const random = randomBytes(7).toString('hex')
    this.id = hasToolIds ? toolClientId(toolName, random) : `godwit${random}`
    this.#settings = settings
    this.#version = version
    this.#timeoutMs = timeout * 1000
    this.topic = `${prefix}/godwit${random}`
  }

  /** Skips the check when CONNACK turns the feature off. @throws UnsupportedFeature */
  needs(feature: Extract<keyof BrokerFeatures, `${string}Available`>): void {
    if (this.features[feature] === false) throw new UnsupportedFeature(`CONNACK has ${feature} 0`)
    this.#hasRetained ||= feature === 'retainAvailable'
  }

  connectPacket(options: Partial<IConnectPacket> = {}): IConnectPacket {
    const { username, password } = this.#settings.options
    return {
      cmd: 'connect',
      protocolVersion: this.#version,
      clientId: `${this.id}${this.#clients.length}`,
      clean: true,
      keepalive: 60,
      ...(username !== undefined && { username }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      ...options,
      ...(this.#version === 5 && {
        properties: { userProperties: { [toolProperty]: toolName }, ...options.properties },
      }),
    }
  }

  /** @throws CliError when the broker refuses the client, UnsupportedFeature when it refuses the protocol version */
  async connect(options: Partial<IConnectPacket> = {}): Promise<CheckClient> {
    const version = this.#version
    const client = new CheckClient(openStream(this.#settings.route, version), version, this.#timeoutMs)
    this.#clients.push(client)
    client.send(this.connectPacket(options))
    const connack = await client.next('connack')
    const code = connack.reasonCode ?? connack.returnCode ?? 0
    if (code === 1 || code === 0x84) throw new UnsupportedFeature('the broker does not accept this version of MQTT')
    if (code === 0x85 && options.clientId === '') throw new UnsupportedFeature('the broker does not assign client IDs')
    if (code !== 0) throw new CliError(Exit.refused, `CONNECT was rejected: ${reasonWords(code, version)}`)
    client.connack = connack
    return client
  }

  /** Connects to the persistent session. */
  resume(): Promise<CheckClient> {
    this.#hasSession = true
    return this.connect({ clientId: this.id, clean: false, properties: { sessionExpiryInterval: 300 } })
  }

  /** Leaves the persistent session with a subscription to the topic, and without a client. */
  async offlineSubscriber(): Promise<void> {
    const client = await this.resume()
    await client.subscribe(this.topic, { qos: 1 })
    await client.disconnect()
  }

  /** Connects a client, and subscribes to the topic. */
  async subscriber(options: Partial<ISubscription> = {}): Promise<CheckClient> {
    const client = await this.connect()
    await client.subscribe(this.topic, options)
    return client
  }

  /** Publishes to the topic from a new client. */
  async publish(payloads: readonly string[], retain = false): Promise<void> {
    const client = await this.connect()
    for (const payload of payloads) await client.publish(this.topic, payload, { retain })
  }

  /** Disconnects all clients, and removes the session and the retained message. */
  async cleanUp(): Promise<void> {
    const disconnect = (): Promise<unknown> => Promise.all(this.#clients.map((client) => client.disconnect()))
    await disconnect()
    if (!this.#hasSession && !this.#hasRetained) return
    try {
      const client = await this.connect({ clientId: this.id })
      const qos = client.connack!.properties?.maximumQoS === 0 ? 0 : 1
      if (this.#hasRetained) await client.publish(this.topic, '', { retain: true, qos })
    } finally {
      await disconnect()
    }
  }
}
