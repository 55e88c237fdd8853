import type { IClientOptions } from 'mqtt'
import { toolClientId, toolProperty } from '../../../mqtt/tool-declaration.ts'
import { withoutBrackets } from '../../../base/util/host-port.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { checkUsage, topicName } from '../flags.ts'
import { CliError, Exit, silenced, usageError, type Io } from '../io.ts'
import { readFile } from '../read-file.ts'
import { clientPorts, webSocketPath, type Endpoint } from './endpoint.ts'
import { forever, type ClientFlags } from './flags.ts'
import { parseProperties, type Properties, type PropertyCommand, type PropertySets } from './properties.ts'
import type { ConnectionRoute } from './stream.ts'
import { tlsFlagOf, wantsTls } from './tls.ts'

/** Connection settings of `pub`, `sub` and `rr`. */
export interface ClientSettings {
  readonly route: ConnectionRoute
  readonly version: 3 | 4 | 5
  readonly options: IClientOptions
  readonly properties: PropertySets
  readonly debug: boolean
  /** For a broker without MQTT 5. Undefined: the flags name or need one version. */
  readonly fallback?: ClientSettings
}

/** What differs between the commands. */
export interface ClientKind {
  /** Part of the default client id, with which the command declares itself as a tool. */
  readonly name: 'pub' | 'sub' | 'rr' | 'check'
  /** Packets that can have properties. */
  readonly properties: readonly PropertyCommand[]
  /** A flag of this command that is given and needs MQTT 5. */
  readonly needsVersion5?: string | undefined
  /** Unacknowledged messages that the broker may send at the same time (mqttv5). */
  readonly receiveMaximum?: number | undefined
}

/**
 * As `clientSettings`, but without -V it tries MQTT 5 first, because only that version tells why a message is refused.
 * @throws CliError
 */
export async function negotiatingSettings(
  flags: ClientFlags,
  env: Io['env'],
  kind: ClientKind,
): Promise<ClientSettings> {
  const settings = await clientSettings(flags, env, kind)
  if (flags.protocolVersion !== undefined || settings.version === 5) return settings
  // A broker without MQTT 5 is not godwit, so the fallback needs no declaration.
  const fallback = { ...settings, options: { ...settings.options, clientId: clientIdOf(flags, kind, 5) } }
  const options = { ...fallback.options, protocolVersion: 5, properties: connectProperties(flags, {}, kind) } as const
  return { ...settings, version: 5, options, fallback }
}

/**
 * Converts the flags to settings. Without -V the version is 3.1.1, unless a flag needs MQTT 5.
 * @throws CliError when they do not fit together, or a file cannot be read
 */
export async function clientSettings(flags: ClientFlags, env: Io['env'], kind: ClientKind): Promise<ClientSettings> {
  const properties = checkUsage('-D: ', () => parseProperties(flags.property ?? [], kind.properties))
  const needsVersion5 =
    (flags.property && '-D') ?? (flags.sessionExpiryInterval === undefined ? kind.needsVersion5 : '-x')
  if (flags.disableCleanSession && !flags.id) throw usageError('-c needs -i: a session is identified by its client ID')
  const route = await routeOf(flags, env)
  const username = flags.username ?? route.endpoint.username
  const password = flags.pw ?? (flags.pwFile === undefined ? route.endpoint.password : firstLine(flags.pwFile))
  const hasOnlyPassword = password !== undefined && username === undefined
  const version = flags.protocolVersion ?? (needsVersion5 || (hasOnlyPassword && kind.name === 'rr') ? 5 : 4)
  if (version !== 5 && needsVersion5) throw usageError(`${needsVersion5} needs -V mqttv5`)
  if (version !== 5 && hasOnlyPassword) throw usageError('a password needs a user name: -u')
  return {
    route,
    version,
    properties,
    debug: flags.debug ?? false,
    options: {
      clientId: clientIdOf(flags, kind, version),
      clean: !flags.disableCleanSession,
      keepalive: flags.keepalive,
      protocolVersion: version,
      protocolId: version === 3 ? 'MQIsdp' : 'MQTT',
      ...definedOnly({ username, password }),
      ...(version === 5 && { properties: connectProperties(flags, properties, kind) }),
      ...will(flags, properties),
    },
  }
}

function givenId({ id, idPrefix }: ClientFlags): string | undefined {
  return id ?? (idPrefix === undefined ? undefined : `${idPrefix}${process.pid}`)
}

/** A default id has at most 23 characters, because 3.1 brokers may refuse longer ones. */
function clientIdOf(flags: ClientFlags, { name }: ClientKind, version: ClientSettings['version']): string {
  // The ID is no secret, so it needs no node:crypto.
  const random = Math.floor(Math.random() * 2 ** 32)
    .toString(16)
    .padStart(8, '0')
  return givenId(flags) ?? (version === 5 ? `godwit-${name}-${random}` : toolClientId(name, random))
}

/** With -c the session does not expire, as in MQTT 3. */
function connectProperties(flags: ClientFlags, properties: PropertySets, kind: ClientKind): Properties {
  const { name, receiveMaximum } = kind
  const sessionExpiryInterval = flags.sessionExpiryInterval ?? (flags.disableCleanSession ? forever : undefined)
  const all = { ...definedOnly({ sessionExpiryInterval, receiveMaximum }), ...properties.connect }
  if (givenId(flags) !== undefined) return all
  const given = properties.connect?.['userProperties'] as object | undefined
  return { ...all, userProperties: { [toolProperty]: name, ...given } }
}

/** Runs a command. With `--quiet` it prints no notes, and failures only set the exit code. */
export async function quietly(flags: ClientFlags, io: Io, run: (io: Io) => Promise<void>): Promise<void> {
  if (!flags.quiet) return run(io)
  try {
    await run(silenced(io))
  } catch (error) {
    // Usage errors are still printed, as by mosquitto_pub.
    if (!(error instanceof CliError) || error.exit === Exit.usage) throw error
    throw new CliError(error.exit, '')
  }
}

async function routeOf(flags: ClientFlags, env: Io['env']): Promise<ConnectionRoute> {
  const endpoint = endpointOf(flags)
  const secure = endpoint.protocol === 'mqtts' || endpoint.protocol === 'wss'
  const tlsFlag = tlsFlagOf(flags)
  if (!secure && tlsFlag && flags.tls) {
    if (flags.url) throw usageError(`${endpoint.protocol}:// does not use TLS: use ${endpoint.protocol}s://`)
    if (flags.unix) throw usageError(`${tlsFlag} cannot be used with --unix, which does not use TLS`)
    throw usageError(`${tlsFlag} needs TLS: enable it with --cafile, --capath, --tls-use-os-certs or -L mqtts://HOST`)
  }
  return {
    endpoint,
    // Loading node:tls and node:crypto would slow down a command that does not need them.
    tls: secure ? (await import('./tls-options.ts')).tlsOptions(flags, env) : undefined,
    keylog: flags.tlsKeylog,
    proxy: flags.proxy,
    localAddress: flags.bindAddress,
    noDelay: flags.nodelay ?? false,
  }
}

function endpointOf(flags: ClientFlags): Endpoint {
  if (flags.url) return flags.tls ? flags.url : { ...flags.url, protocol: withoutTls[flags.url.protocol] }
  if (flags.unix !== undefined) return { protocol: 'mqtt', host: '', port: 0, path: '', socketPath: flags.unix }
  const secure = flags.tls && (wantsTls(flags) || flags.port === 8883)
  const protocol = flags.ws ? (secure ? 'wss' : 'ws') : secure ? 'mqtts' : 'mqtt'
  const host = withoutBrackets(flags.host ?? '127.0.0.1')
  return { protocol, host, port: flags.port ?? clientPorts[protocol], path: flags.ws ? webSocketPath : '' }
}
const withoutTls = { mqtt: 'mqtt', mqtts: 'mqtt', ws: 'ws', wss: 'ws' } as const

function will(flags: ClientFlags, properties: PropertySets): Pick<IClientOptions, 'will'> {
  const { willTopic: topic, willPayload: payload = '', willQos = 0, willRetain: retain = false } = flags
  if (topic !== undefined) return { will: { topic, payload, qos: willQos, retain, properties: properties.will ?? {} } }
  if (flags.willPayload !== undefined || flags.willQos || retain || properties.will)
    throw usageError('a last will needs --will-topic')
  return {}
}

function firstLine(file: string): string {
  return readFile(file).split(/\r?\n/, 1)[0]!
}

/** The topic to publish to: that of -t, or else of the URL. @throws CliError when there is none */
export function publishTopic(flag: string | undefined, { route }: ClientSettings): string {
  const fromUrl = route.endpoint.topic
  if (flag !== undefined) return flag
  if (fromUrl === undefined) throw usageError('specify a topic: -t TOPIC')
  return checkUsage('-L: ', () => topicName(fromUrl))
}
