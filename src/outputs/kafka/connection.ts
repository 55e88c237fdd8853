import { type HostPort, hostPortText } from '../../base/util/host-port.ts'
import type { Bytes, ByteStream, Host, StreamEvents } from '../../base/host.ts'
import type { NamedApi } from '../../protocols/kafka/api.ts'
import { apiVersions } from '../../protocols/kafka/tables/api-versions.ts'
import { metadata } from '../../protocols/kafka/tables/metadata.ts'
import { requestHeader } from '../../protocols/kafka/tables/request-header.ts'
import { saslAuthenticate, saslHandshake } from '../../protocols/kafka/tables/sasl.ts'
import { KafkaReader, KafkaWriter } from '../../protocols/kafka/wire/bytes.ts'
import { ErrorCode } from '../../protocols/kafka/wire/errors.ts'
import { int16, int32, type Read, type Written } from '../../protocols/kafka/wire/fields.ts'
import { RequestFrames } from '../../protocols/kafka/wire/request-frames.ts'
import { MiB } from '../../base/util/units.ts'
import { version as softwareVersion } from '../../base/version.ts'
import { OneShotTimer } from '../reader/attempts.ts'
import { KafkaError, LostConnection, SetupError } from './failures.ts'
import { authenticate, type Credentials } from './sasl.ts'

export interface ConnectionSettings {
  readonly clientId: string
  readonly sasl: Credentials | undefined
  readonly timeoutMs: number
  /** Calls one of `opened` and `failed`, in a later turn. @returns cancels the attempt, or destroys its stream */
  readonly dial: (
    address: string,
    opened: (stream: ByteStream) => StreamEvents,
    failed: (error: Error) => void,
  ) => () => void
}

/** Enough for the metadata of a topic with 50,000 partitions. */
const maxAnswer = { bytes: 4 * MiB, items: 500_000 }
/** Azure Event Hubs drops a connection silently after 240 s without a request, and Kafka closes it after 10 minutes. */
const keepAliveMs = 60_000
/** A connection is replaced after this part of the lifetime of its log-in (KIP-368). */
const lifetimeShare = 0.8

/** A connection to one Kafka broker. Each request has the highest version that both sides know. */
export class BrokerConnection {
  /** Resolves after the log-in. Wait for it before the first request. */
  readonly ready: Promise<void>
  readonly #name: string
  readonly #settings: ConnectionSettings
  readonly #host: Host
  readonly #frames = new RequestFrames({ bytes: 0 })
  /** The requests without an answer, the oldest first. */
  readonly #waiting: { resolve(frame: Buffer): void; reject(error: Error): void }[] = []
  /** It is the time limit while something is awaited, and the time of the next keep-alive request otherwise. */
  readonly #timer: OneShotTimer
  #versions: Read<typeof apiVersions.response>['apis'] = []
  #stream: ByteStream | undefined
  #destroy: (() => void) | undefined
  #failure: Error | undefined
  #lastId = 0
  #replaceAtMs = Infinity

  constructor(broker: HostPort, settings: ConnectionSettings, host: Host) {
    this.#name = hostPortText(broker)
    this.#settings = settings
    this.#host = host
    this.#timer = new OneShotTimer(host.clock, () => this.#timeIsUp())
    this.ready = this.#open().catch((error: Error) => {
      this.#end(error)
      throw error
    })
  }

  get isUsable(): boolean {
    return this.#failure === undefined && this.#host.clock.now() < this.#replaceAtMs
  }

  offers(api: NamedApi): boolean {
    return this.#versions.some(({ key }) => key === api.key)
  }

  /** @throws SetupError if there is no common version */
  versionOf({ name, key, recordsFrom: minVersion = 0, maxVersion }: NamedApi): number {
    const other = this.#versions.find((api) => api.key === key)
    if (other && other.minVersion <= maxVersion && other.maxVersion >= minVersion)
      return Math.min(maxVersion, other.maxVersion)
    const offered = other ? `versions ${other.minVersion} to ${other.maxVersion}` : 'no version'
    throw new SetupError(
      `${this.#name} supports ${offered} of ${name}, but the output needs a version from ${minVersion} to ${maxVersion}`,
    )
  }

  async request<A extends NamedApi>(api: A, request: Written<A['request']>): Promise<Read<A['response']>> {
    return api.response.read(await this.#send(api, request, this.versionOf(api)))
  }

  close(): void {
    this.#end(new Error('the output has closed the connection'))
  }

  async #open(): Promise<void> {
    const { dial, sasl } = this.#settings
    const opened = (stream: ByteStream): StreamEvents => {
      this.#stream = stream
      this.#answered(Buffer.alloc(0))
      return {
        data: (chunk) => this.#receive(chunk),
        closed: (cause) => this.#end(new LostConnection(`${this.#name} has closed the connection`, { cause })),
      }
    }
    try {
      this.#destroy = dial(this.#name, opened, (error) => this.#end(error))
    } catch (cause) {
      // A cluster can advertise an invalid address.
      throw new Error(`cannot connect to ${this.#name}: ${(cause as Error).message}`, { cause })
    }
    // `opened` counts as the first answer, so that connecting has the same time limit.
    await this.#nextFrame()
    await this.#negotiate()
    if (sasl) await this.#logIn(sasl)
  }

  async #negotiate(): Promise<void> {
    const software = { softwareName: 'godwit', softwareVersion }
    let reader = await this.#send(apiVersions, software, apiVersions.maxVersion)
    // Servers differ in what follows this error code, so the versions are requested again in the oldest format.
    if (int16.read(new KafkaReader(reader.buffer.subarray(4))) === ErrorCode.unsupportedVersion)
      reader = await this.#send(apiVersions, software, 0)
    const { errorCode, apis } = apiVersions.response.read(reader)
    this.#versions = apis
    if (errorCode === ErrorCode.unsupportedVersion && this.offers(apiVersions))
      this.#versions = (await this.request(apiVersions, software)).apis
    else if (errorCode !== ErrorCode.none) throw new KafkaError(errorCode)
  }

  async #logIn(credentials: Credentials): Promise<void> {
    const { errorCode, mechanisms } = await this.request(saslHandshake, { mechanism: credentials.mechanism })
    // A listener without SASL answers ILLEGAL_SASL_STATE, and has no mechanisms.
    if (errorCode === ErrorCode.illegalSaslState || (errorCode !== ErrorCode.none && mechanisms.length === 0))
      throw new SetupError(
        `${this.#name} does not use authentication: remove username, passwordFile and sasl, or use a port with SASL`,
      )
    if (errorCode !== ErrorCode.none) throw new KafkaError(errorCode, `the server offers ${mechanisms.join(', ')}`)
    await authenticate(credentials, this.#host.random, (data) => this.#saslStep(data))
  }

  async #saslStep(data: Bytes): Promise<Bytes> {
    // After version 0 of the handshake, the messages have a size but no header.
    if (this.versionOf(saslHandshake) === 0) {
      const writer = new KafkaWriter()
      writer.bytes(data)
      return this.#exchange(writer)
    }
    const answer = await this.request(saslAuthenticate, { data })
    if (answer.errorCode !== ErrorCode.none) throw new KafkaError(answer.errorCode, answer.errorMessage)
    if (answer.sessionLifetimeMs > 0)
      this.#replaceAtMs = this.#host.clock.now() + lifetimeShare * answer.sessionLifetimeMs
    return answer.data
  }

  /** @returns the answer, of which the header has been read */
  async #send(api: NamedApi, request: unknown, version: number): Promise<KafkaReader> {
    const correlationId = (this.#lastId = (this.#lastId + 1) % 2 ** 31)
    const writer = new KafkaWriter()
    requestHeader.write(writer, { key: api.key, version, correlationId, clientId: this.#settings.clientId })
    writer.version = version
    writer.isFlexible = version >= api.flexibleFrom
    writer.noTags()
    api.request.write(writer, request as never)
    const reader = new KafkaReader(await this.#exchange(writer), maxAnswer.items)
    reader.version = version
    reader.isFlexible = writer.isFlexible
    if (int32.read(reader) !== correlationId)
      throw this.#end(new Error(`${this.#name} responded to a different request`))
    // The header of this response never has tagged fields.
    if (api !== apiVersions) reader.skipTags()
    return reader
  }

  #exchange(writer: KafkaWriter): Promise<Buffer> {
    if (this.#failure) return Promise.reject(this.#failure)
    const answer = this.#nextFrame()
    this.#stream?.write(Buffer.concat(writer.finish()), () => {})
    return answer
  }

  #nextFrame(): Promise<Buffer> {
    this.#timer.start(this.#settings.timeoutMs)
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  #receive(chunk: Bytes): void {
    this.#frames.add(chunk)
    try {
      for (let frame = this.#frames.next(maxAnswer.bytes); frame; frame = this.#frames.next(maxAnswer.bytes))
        this.#answered(frame)
    } catch {
      const limit = `${maxAnswer.bytes / MiB} MiB`
      this.#end(new LostConnection(`the response from ${this.#name} is not valid Kafka protocol, or exceeds ${limit}`))
    }
  }

  #answered(frame: Buffer): void {
    const request = this.#waiting.shift()
    if (request === undefined) return void this.#end(new Error(`${this.#name} responded without a request`))
    if (this.#waiting.length === 0) this.#timer.start(keepAliveMs)
    request.resolve(frame)
  }

  /** If a keep-alive request fails, the next records only need a new connection. */
  #timeIsUp(): void {
    if (this.#waiting.length > 0)
      this.#end(new Error(`${this.#name} did not respond within ${this.#settings.timeoutMs / 1000} s`))
    else if (this.isUsable) this.request(metadata, { topics: [] }).catch((error: Error) => this.#end(error))
    else this.close()
  }

  #end(error: Error): Error {
    this.#failure ??= error
    this.#timer.stop()
    this.#destroy?.()
    for (const request of this.#waiting.splice(0)) request.reject(error)
    return error
  }
}
