import { api } from '../../admin/api/index.ts'
import { localCalls } from '../../admin/http/requests.ts'
import type { ApiOf } from './call-device.ts'
import { type EventOptions, followEvents, type StreamedEvent } from './events.ts'
import { HttpCalls, type HttpSettings } from './http-calls.ts'
import { type BrokerMethods, brokerMethods } from './methods.ts'
import { ownMessageOf, type PublishOptions } from './publish-options.ts'
import { anyOf } from './waiting.ts'

export interface ConnectOptions {
  /** The address of the REST API, such as `http://127.0.0.1:18083`. Behind a proxy, it may have a path. */
  readonly url: string | URL
  /** An API token. */
  readonly token: string
  /** Most requests in progress at once, besides those that wait for a device. The others are queued. Default: 16. */
  readonly connections?: number | undefined
  /** How often a request is repeated, if that is safe. Default: 5, which takes about four seconds. */
  readonly retries?: number | undefined
  /** The time limit for each response, in addition to the `wait` of a command. Default: 60,000. */
  readonly timeoutMs?: number | undefined
}

/** The methods reject with an `AdminProblem`, or with the reason of an aborted signal. */
export interface GodwitClient extends BrokerMethods {
  /** Publishes a message, with QoS 1 by default. Resolves when what the broker stores of it is on disk. */
  publishAsync(message: PublishOptions): Promise<void>
  /** Connections, rejections and dropped messages of all nodes, from the start of the iteration on. */
  events(options?: EventOptions): AsyncGenerator<StreamedEvent, void, void>
  /** The same client, whose requests end when `signal` is aborted. A request that was sent may still take effect. */
  withSignal(signal: AbortSignal): GodwitClient
}

/**
 * Creates a client of a broker's REST API. It connects with its first request, and need not be closed.
 *
 *     const api = connect({ url: 'http://127.0.0.1:18083', token })
 *
 * @throws TypeError when an option is wrong
 */
export function connect(options: ConnectOptions): GodwitClient {
  return clientOf(new HttpCalls(settingsOf(options)), undefined)
}

function clientOf(http: HttpCalls, signal: AbortSignal | undefined): GodwitClient {
  const apiOf: ApiOf = (given, canPoll) => () => ({
    call: (method, target, body) => http.call(method, target, body, given, canPoll),
  })
  return {
    ...brokerMethods(apiOf, signal),
    async publishAsync(message) {
      await localCalls(apiOf(signal))(api.messages.publish, { messages: [publicationOf(message)] })
    },
    events(options = {}) {
      const both = anyOf(signal, options.signal)
      return followEvents(localCalls(apiOf(both)), { ...options, signal: both })
    },
    withSignal: (further) => clientOf(http, anyOf(signal, further)),
  }
}

/** @throws TypeError */
function publicationOf(options: PublishOptions): object {
  const { topic, payload, qos, retain, expirySeconds, properties } = ownMessageOf(options, 1)
  const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64')
  const message = { topic, payload: base64(payload), encoding: 'base64', qos, retain }
  if (properties === undefined) return message
  const { payloadFormatIndicator, contentType, responseTopic, correlationData, userProperties } = properties
  return {
    ...message,
    properties: {
      payloadFormatIndicator,
      contentType,
      responseTopic,
      correlationData: correlationData && base64(correlationData),
      userProperties,
      messageExpiryInterval: expirySeconds,
    },
  }
}

function settingsOf(options: ConnectOptions): HttpSettings {
  const { url: given, token, connections = 16, retries = 5, timeoutMs = 60_000, ...others } = { ...options }
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) throw new TypeError(`${unknown}: connect has no such option`)
  const url = URL.parse(String(given))
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search)
    throw new TypeError(
      'url: must be the address of the REST API without a password or query, such as http://127.0.0.1:18083',
    )
  // A token that was read from its file ends with a line break.
  if (typeof token !== 'string' || !/^[!-~]+$/.test(token.trim()))
    throw new TypeError('token: must be an API token, such as the output of godwit tokens add')
  return {
    url: url.origin + url.pathname.replace(/\/$/, ''),
    token: token.trim(),
    connections: wholeNumber('connections', connections, 1, 1000),
    retries: wholeNumber('retries', retries, 0, 1000),
    timeoutMs: wholeNumber('timeoutMs', timeoutMs, 1, 300_000),
  }
}

function wholeNumber(name: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value
  throw new TypeError(`${name}: must be a whole number from ${min} to ${max}`)
}
