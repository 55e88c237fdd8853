import { shownClientId } from '../../broker/connect/shown-client-id.ts'
import { emptyTable, type FieldValue, isFieldTable } from '../../base/message/amqp/field-table.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import type { InputBuffer } from '../../base/util/input-buffer.ts'
import type { AmqpConnection } from './connection.ts'
import type { Credentials } from './model/credentials.ts'
import { enterOpenTenant, hasLogIns } from './model/open-tenant.ts'
import { credentialsOf, mechanismsFor } from './sasl.ts'
import type { AmqpServer } from './server.ts'
import { AmqpError } from './wire/errors.ts'
import { protocolHeader } from './wire/frames.ts'
import type { FieldsOf, Method } from './wire/method.ts'
import { methods } from './wire/methods.ts'

/** The same as RabbitMQ's. A client may choose lower limits, and any heartbeat. */
export const offeredTuning = { channelMax: 2047, frameMax: 131_072, heartbeat: 60 } as const
/** The RabbitMQ whose behaviour the listener has. Clients such as NServiceBus refuse a server with a low `version`. */
const rabbitmqVersion = '4.2.0'
const minFrameMax = 4096
const maxProductBytes = 128

const ownCapabilities = [
  'publisher_confirms',
  'exchange_exchange_bindings',
  'basic.nack',
  'consumer_cancel_notify',
  'connection.blocked',
  'authentication_failure_close',
  'per_consumer_qos',
  'direct_reply_to',
]

/**
 * Opens a connection (AMQP 0-9-1, section 2.2.4).
 *
 *   protocol header ─▶ start ─▶ start-ok ─▶ log-in ─▶ tune ─▶ tune-ok ─▶ open ─▶ open-ok
 */
export class Handshake {
  readonly #client: AmqpConnection
  readonly #server: AmqpServer
  /** Undefined: the protocol header. */
  #expected: Method | undefined
  /** Without log-ins, the client is admitted after `open`, which names its tenant. */
  #postponed: Credentials | undefined

  constructor(client: AmqpConnection, server: AmqpServer) {
    this.#client = client
    this.#server = server
  }

  /** Whether the client would understand `connection.close` now. */
  get expectsClose(): boolean {
    if (this.#postponed !== undefined) return true
    const { state, capabilities } = this.#client
    return this.#expected !== undefined && (state !== 'connecting' || capabilities.has('authentication_failure_close'))
  }

  /** False: the protocol header is incomplete. @throws MqttError if it is wrong, after sending the right one (section 4.2.2) */
  takesHeader(input: InputBuffer): boolean {
    if (this.#expected) return true
    const sent = input.unread.subarray(0, protocolHeader.length)
    if (!sent.equals(protocolHeader.subarray(0, sent.length))) {
      this.#client.answer(protocolHeader)
      throw new MqttError(Reason.unsupportedProtocolVersion, 'godwit', whyWrong(sent), {
        remedy: 'use a client for AMQP 0-9-1, and the scheme and port of the listener',
      })
    }
    if (sent.length < protocolHeader.length) return false
    input.take(sent.length)
    this.#start()
    return true
  }

  /** @returns true when the connection is open @throws MqttError */
  receive(channel: number, method: Method, fields: unknown): boolean {
    if (channel !== 0 || method !== this.#expected)
      throw new AmqpError('commandInvalid', `expected ${this.#expected!.name} on channel 0, but got ${method.name}`)
    if (method === methods.connectionStartOk) this.#logIn(fields as FieldsOf<typeof methods.connectionStartOk>)
    else if (method === methods.connectionTuneOk) this.#tune(fields as FieldsOf<typeof methods.connectionTuneOk>)
    else this.#open(fields as FieldsOf<typeof methods.connectionOpen>)
    return method === methods.connectionOpen
  }

  #start(): void {
    this.#expected = methods.connectionStartOk
    this.#client.send(0, methods.connectionStart, {
      versionMajor: 0,
      versionMinor: 9,
      serverProperties: new Map<string, FieldValue>([
        ['product', 'godwit'],
        ['version', rabbitmqVersion],
        ['godwit_version', this.#server.broker.version],
        ['capabilities', new Map(ownCapabilities.map((name) => [name, true]))],
      ]),
      mechanisms: Buffer.from(mechanismsFor(this.#client).join(' ')),
      locales: Buffer.from('en_US'),
    })
  }

  #logIn({ clientProperties, mechanism, response }: FieldsOf<typeof methods.connectionStartOk>): void {
    const client = this.#client
    const sent = clientProperties.get('capabilities')
    const capabilities = isFieldTable(sent) ? sent : emptyTable
    client.capabilities = new Set(ownCapabilities.filter((name) => capabilities.get(name) === true))
    client.product = shownClientId(textOf(clientProperties.get('product')), maxProductBytes)
    const name = textOf(clientProperties.get('connection_name')) || client.product
    client.clientId = shownClientId(name, this.#server.broker.parts.limits.clientIdBytes)
    this.#expected = methods.connectionTuneOk
    const credentials = credentialsOf(client, mechanism, response, this.#server.broker.parts)
    const tune = (): void => client.send(0, methods.connectionTune, offeredTuning)
    if (hasLogIns(this.#server.broker.parts)) return this.#admit(credentials, tune)
    this.#postponed = credentials
    tune()
  }

  #admit(credentials: Credentials, then: () => void): void {
    this.#client.logIn(credentials, () => {
      if (this.#server.connections.admits(this.#client)) then()
    })
  }

  #tune({ channelMax, frameMax, heartbeat }: FieldsOf<typeof methods.connectionTuneOk>): void {
    this.#client.channelMax = negotiated('channel_max', channelMax, 1, offeredTuning.channelMax)
    this.#client.frameMax = negotiated('frame_max', frameMax, minFrameMax, offeredTuning.frameMax)
    this.#client.beginHeartbeats(heartbeat)
    this.#expected = methods.connectionOpen
  }

  #open({ virtualHost }: FieldsOf<typeof methods.connectionOpen>): void {
    if (this.#postponed === undefined) return this.#confirmOpen(virtualHost)
    const { parts } = this.#server.broker
    enterOpenTenant(parts, this.#client, parts.tenants.virtualHosts.tenantOf(virtualHost))
    this.#admit(this.#postponed, () => this.#confirmOpen(virtualHost))
  }

  /** A virtual host is a tenant. Other names are refused, because applications expect that they separate their queues. */
  #confirmOpen(virtualHost: string): void {
    const client = this.#client
    const { virtualHosts } = this.#server.broker.parts.tenants
    const tenant = client.topicPrefix?.tenant
    if (!virtualHosts.admits(tenant, virtualHost)) {
      const remedy =
        tenant === undefined
          ? "'/', or a user of a tenant with that virtualHost"
          : `'/' or '${virtualHosts.of(tenant)}'`
      const error = new AmqpError('notAllowed', `vhost ${virtualHost} not found: use ${remedy}`)
      return client.refuse(error, methods.connectionOpen)
    }
    client.virtualHost = virtualHost || '/'
    client.send(0, methods.connectionOpenOk, {})
  }
}

function textOf(value: FieldValue | undefined): string {
  return typeof value === 'string' ? value : ''
}

/** @param value 0: the client has no limit of its own */
function negotiated(name: string, value: number, least: number, most: number): number {
  if (value === 0) return most
  if (value >= least && value <= most) return value
  throw new AmqpError('notAllowed', `negotiated ${name} = ${value} is not between ${least} and ${most}`)
}

function whyWrong(header: Buffer): string {
  if (header[0] === 0x16) return 'the client uses TLS, which needs an amqps:// listener'
  if (header[0] === 0x10) return 'the client uses MQTT, but this listener is for AMQP'
  if (header.toString('latin1', 0, 4) !== 'AMQP') return 'the client does not use AMQP'
  const isVersionOne = header[5] === 1 && header[6] === 0
  return `the client uses ${isVersionOne ? 'AMQP 1.0' : 'another version of AMQP'}, but this listener is for AMQP 0-9-1`
}
