import { z } from 'zod'
import { storedSize } from '../../admin/api/destination-settings.ts'
import { duration, wholeNumber } from '../../admin/api/fields.ts'
import { partitionPrefix } from '../../destinations/address.ts'
import { isTenantTopic } from '../../base/message/tenant-name.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { readText } from '../../base/message/text.ts'
import { parseFilter, parseTopicName } from '../../base/message/topic.ts'
import type { BridgeRule } from '../../outputs/bridge-topics.ts'
import { type BridgeSettings, reversed } from '../../outputs/bridges/settings.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'
import { defaultPorts } from '../../base/platform/net/default-ports.ts'
import type { DialTls } from '../../base/platform/net/dial.ts'
import { certificateFilesIn, keyPairFault } from '../../base/platform/tls/client-files.ts'
import { lazyModule } from '../../base/platform/process/descriptors.ts'
import { besideFile } from './files.ts'
import type { ListenAddress } from './listener.ts'
import { bufferShape, Entry, type EntrySources, sectionSchema } from './outputs/entry.ts'
import { fileName, flag, nonEmptyText, object, oneOf } from './schema-parts.ts'

const bridgeModules = lazyModule(() =>
  Promise.all([
    import('../../outputs/bridges/bridge.ts'),
    import('../../base/platform/net/dial.ts'),
    import('../../outputs/bridges/end-session.ts'),
  ]),
)

const urlRule = 'must be a URL like mqtt://host:1883, mqtts://host, ws://host/mqtt or wss://host/mqtt'
const qos = z.literal([0, 1, 2], 'must be 0, 1 or 2')
const mqttText = z.string('must be a string').max(10_000, 'is too long')
const listOf = (given: unknown): unknown => (Array.isArray(given) ? given : [given])

const topicsShape = {
  filter: mqttText.describe('Topic filter, without the prefixes.'),
  qos: qos.optional().describe("Overrides the bridge's `qos`."),
  localPrefix: mqttText.optional().describe("Overrides the bridge's `localPrefix`."),
  remotePrefix: mqttText.optional().describe("Overrides the bridge's `remotePrefix`."),
}

// Not unions, whose errors would not name the wrong key.
const topicsEntry = z.preprocess(
  (given) => (typeof given === 'string' ? { filter: given } : given),
  object(topicsShape, 'a topic filter, or a map with a filter'),
)
const topics = z.preprocess(listOf, z.array(topicsEntry)).optional()

const tlsShape = {
  ca: z
    .union([fileName, z.array(fileName).min(1, 'must list a file')], 'must be a file name, or a list of them')
    .optional()
    .describe('File or directory of trusted CA certificates (PEM), or a list of them. Default: the system CAs.'),
  systemCa: flag.optional().describe('Trusts the system CAs in addition to `ca`.'),
  cert: fileName.optional().describe('Client certificate (PEM).'),
  key: fileName.optional().describe('Private key of the client certificate (PEM).'),
  serverName: nonEmptyText
    .optional()
    .describe('Server name for SNI, which the certificate must match. Default: the host.'),
  alpn: nonEmptyText.max(255, 'is too long').optional().describe('Protocol to request with ALPN.'),
  verifyHost: flag
    .default(true)
    .describe('`false` disables host name verification, so a trusted certificate for another host is accepted.'),
}

export const bridgeShape = {
  url: z
    .preprocess(listOf, z.array(z.string(urlRule)).min(1, urlRule))
    .describe(
      'URL of the remote broker: `mqtt://`, `mqtts://`, `ws://` or `wss://`. In a list, the later URLs are fallbacks.',
    ),
  out: topics.describe('Topics to send to the remote broker: filters, or maps with `filter`.'),
  in: topics.describe('Topics to receive from the remote broker.'),
  both: topics.describe('Topics to forward in both directions.'),
  qos: qos.default(1).describe('Maximum QoS on the connection. With 1 or 2, QoS 0 messages are sent with QoS 1.'),
  localPrefix: mqttText.default('').describe('Prefix for each filter and topic on this broker.'),
  remotePrefix: mqttText.default('').describe('Prefix for each filter and topic on the remote broker.'),
  clientId: mqttText
    .min(1, 'must not be empty')
    .optional()
    .describe('Default: `godwit-NAME-` and an ID of this broker or cluster.'),
  username: mqttText.optional().describe('User name for the remote broker.'),
  password: mqttText
    .optional()
    .describe('Password for the remote broker. `passwordFile` keeps it out of the configuration file.'),
  passwordFile: fileName.optional().describe('File that contains the password for the remote broker.'),
  tls: object(tlsShape, 'a map').optional().describe('TLS settings for `mqtts://` and `wss://`.'),
  protocol: z
    .preprocess((given) => (given === 5 ? '5' : given), oneOf(['auto', '5', '3.1.1']))
    .default('auto')
    .describe('MQTT version. `auto` tries 5, then 3.1.1.'),
  bridgeFlag: flag
    .optional()
    .describe(
      'With MQTT 3.1.1, first tries the flag that identifies a bridge to Mosquitto. Default: enabled, ' +
        'unless the remote broker lacks MQTT 5.',
    ),
  roundRobin: flag.default(false).describe('Treats all URLs equally instead of returning to the first one.'),
  cleanStart: flag.default(false).describe('Starts a new remote session on every connection.'),
  sessionExpirySeconds: duration(0, 0xffff_ffff)
    .default(7 * 86_400)
    .describe('How long the remote broker keeps the session after a disconnect (MQTT 5).'),
  keepAliveSeconds: duration(0, 65_535).default(60).describe('Keep-alive interval of the connection.'),
  timeoutSeconds: duration(1, 3600)
    .default(30)
    .describe('How long the bridge waits for a response before it reconnects.'),
  retain: flag.default(true).describe('`false` clears the retain flag of the messages that are sent.'),
  maxInflight: wholeNumber(1, 8192)
    .optional()
    .describe('Maximum number of unacknowledged messages. Default: 4096, and 20 for QoS 2 with MQTT 3.1.1.'),
  maxPacketBytes: storedSize
    .optional()
    .describe('Maximum packet size of the remote broker, if it does not announce one.'),
  messagesPerSecond: z
    .number('must be a number')
    .positive('must be greater than 0')
    .optional()
    .describe('Maximum outgoing message rate.'),
  state: oneOf(['local', 'both', 'off'])
    .default('local')
    .describe('Where the connection state is published: on this broker, on both, or nowhere.'),
  stateTopic: mqttText
    .optional()
    .describe('Topic for the connection state. Default: `$SYS/broker/connection/NAME/state`.'),
  ...bufferShape,
}

const bridgeSchema = object(bridgeShape, 'a map with url, and out, in or both')
type BridgeValues = z.output<typeof bridgeSchema>

export const bridgesSchema = sectionSchema('bridges', bridgeSchema)

/** Reads the files that a bridge names, and adds mistakes to the problems. */
export function bridgeOf(name: string, values: BridgeValues, sources: EntrySources): OutputDefinition {
  const entry = new Entry('bridges', name, values, sources)
  const { username, passwordFile, state, stateTopic } = values
  const tenantPrefix = values.tenant === undefined ? '' : new TenantTopicPrefix(values.tenant).text
  const urls = values.url.flatMap(
    (url, at) => urlOf(url) ?? (entry.wrong(['url', at], `${urlRule}, without user and password`), []),
  )
  const rules = (key: 'out' | 'in' | 'both'): BridgeRule[] => rulesOf(key, values, tenantPrefix, entry)
  const both = rules('both')
  const out = [...rules('out'), ...both]
  const incoming = [...rules('in'), ...both].map(reversed)
  if ([values.out, values.in, values.both].every((list) => !list?.length)) entry.wrong([], 'set out, in or both')
  if (passwordFile !== undefined && username === undefined) entry.wrong('passwordFile', 'requires "username"')
  if (values.password !== undefined && (username === undefined || passwordFile !== undefined))
    entry.wrong('password', 'requires username, and cannot be combined with passwordFile')
  if (stateTopic !== undefined) checked(entry, 'stateTopic', () => parseTopicName(localText(stateTopic)))
  for (const key of ['clientId', 'username'] as const) checked(entry, key, () => validText(values[key] ?? ''))
  if (values.tls && !urls.some((url) => /^(mqtts|wss):/.test(url)))
    entry.wrong('tls', 'requires an mqtts:// or wss:// URL')
  const password = passwordFile ? entry.secret('passwordFile', passwordFile) : values.password
  if (Buffer.byteLength(password ?? '') > 65_535) entry.wrong('passwordFile', 'is longer than 65,535 bytes')
  const tls = tlsOf(values.tls, entry, sources)
  const stateOf = (id: string): string => stateTopic ?? `$SYS/broker/connection/${id}/state`
  const settings: BridgeSettings = {
    ...values,
    name,
    urls,
    out,
    in: incoming,
    password,
    localStateTopic: state === 'off' ? undefined : (stateTopic === undefined ? '' : tenantPrefix) + stateOf(name),
    remoteStateTopic: state === 'both' ? stateOf : undefined,
  }
  return {
    ...entry.buffer(
      'out',
      out.map(({ source }) => source.slice(tenantPrefix.length)),
    ),
    kind: 'bridge',
    bridged: [...out.map(({ source }) => source), ...incoming.map(({ target }) => target)],
    bridge: { urls, protocol: values.protocol, out, in: incoming, localStateTopic: settings.localStateTopic },
    to: urls.join(', '),
    when: undefined,
    batch: 500,
    fingerprint: entry.fingerprint,
    async loadSink() {
      const [{ Bridge }, { dialBroker }] = await bridgeModules()
      return (context) => new Bridge(settings, context, (url, opened, failed) => dialBroker(url, tls, opened, failed))
    },
    async release(kept, clock) {
      const [, { dialBroker }, { endRemoteSession }] = await bridgeModules()
      return endRemoteSession(settings, kept, (url, opened, failed) => dialBroker(url, tls, opened, failed), clock)
    },
  }
}

const schemes = new Map([
  ...['mqtt', 'mqtts', 'ws', 'wss'].map((scheme) => [scheme, scheme] as const),
  ['tcp', 'mqtt'] as const,
  ['tls', 'mqtts'] as const,
  ['ssl', 'mqtts'] as const,
])

/** Whether one of the URLs in `OutputDefinition.to` names a listener of this broker. */
export function leadsToListener(to: string, listeners: readonly ListenAddress[]): boolean {
  return to.split(', ').some((text) => {
    const { hostname, port, protocol } = new URL(text)
    const host = hostname === 'localhost' ? '127.0.0.1' : hostname.replace(/^\[|\]$/g, '')
    const hosts = ['127.0.0.1', '::1'].includes(host) ? [host, 'localhost', '0.0.0.0', '::'] : [host]
    return listeners.some((own) => own.port === Number(port || defaultPorts[protocol]) && hosts.includes(own.host))
  })
}

function urlOf(text: string): string | undefined {
  const [, given = '', rest = ''] = /^([a-z]+)(:\/\/.*)$/i.exec(text) ?? []
  const scheme = schemes.get(given.toLowerCase())
  const url = scheme !== undefined && URL.canParse(scheme + rest) ? new URL(scheme + rest) : undefined
  if (!url || url.hostname === '' || url.username || url.password || url.search || url.hash) return undefined
  return scheme!.startsWith('ws') || url.pathname.length <= 1 ? url.href : undefined
}

/** The rules of a list, from this broker to the remote one. */
function rulesOf(key: 'out' | 'in' | 'both', values: BridgeValues, tenantPrefix: string, entry: Entry): BridgeRule[] {
  return (values[key] ?? []).flatMap((given, at) => {
    const { localPrefix = values.localPrefix, remotePrefix = values.remotePrefix } = given
    const rule = checked(entry, [key, at], () => {
      const { filter, group } = given.filter.startsWith('$share/')
        ? parseFilter(given.filter)
        : { ...given, group: undefined }
      if (group !== undefined && key !== 'in') throw new Error('only `in` can have a shared subscription')
      if (/[+#]/.test(localPrefix + remotePrefix)) throw new Error('a prefix cannot contain wildcards')
      const [local, remote] = [localText(localPrefix + filter), validText(remotePrefix + filter)]
      if (parseFilter(local).group ?? parseFilter(remote).group) throw new Error('a prefix cannot begin with $share')
      if (key !== 'out' && /^\$(delayed|tx)(\/|$)/.test(local))
        throw new Error('incoming topics cannot begin with $delayed or $tx')
      const prefixes = { sourcePrefix: tenantPrefix + localPrefix, targetPrefix: remotePrefix }
      return { source: tenantPrefix + local, target: remote, ...prefixes, qos: given.qos ?? values.qos, group }
    })
    return rule ?? []
  })
}

function validText(text: string): string {
  return readText(Buffer.from(text), 0, Buffer.byteLength(text))
}

function localText(text: string): string {
  if (isTenantTopic(text)) throw new Error("must not refer to a tenant's topics; use the tenant key instead")
  if (text.startsWith(partitionPrefix)) throw new Error(`topics below ${partitionPrefix} are reserved for the broker`)
  return validText(text)
}

function checked<T>(entry: Entry, key: string | readonly PropertyKey[], check: () => T): T | undefined {
  try {
    return check()
  } catch (error) {
    return void entry.wrong(key, (error as Error).message)
  }
}

function tlsOf(values: BridgeValues['tls'], entry: Entry, { file }: EntrySources): DialTls {
  const { ca: trusted, systemCa, serverName, alpn, verifyHost = true } = values ?? {}
  // As for listeners, a key may have any mode: cloud services deliver it readable for all.
  const read = (key: string, name: string | undefined): string | undefined =>
    name && entry.file(['tls', key], name, false)
  const [cert, key] = [read('cert', values?.cert), read('key', values?.key)]
  if ((values?.cert === undefined) !== (values?.key === undefined))
    entry.wrong('tls', 'cert and key must be set together')
  const fault = cert !== undefined && key !== undefined ? keyPairFault(cert, key) : undefined
  if (fault !== undefined) entry.wrong('tls', `cert and key cannot be used: ${fault}`)
  if (trusted === undefined) return { ca: undefined, cert, key, serverName, alpn, verifyHost }
  const names = [trusted]
    .flat()
    .flatMap((path) => certificateFilesIn(besideFile(file.source, path))?.map((name) => `${path}/${name}`) ?? path)
  const texts = names.map((name) => read('ca', name))
  const ca = [...new Set(texts)].filter((text) => text?.includes('CERTIFICATE-----')) as string[]
  if (ca.length === 0 && !systemCa && !texts.includes(undefined))
    entry.wrong(['tls', 'ca'], 'contains no certificate in PEM format')
  return { ca, ...(systemCa && { systemCa }), cert, key, serverName, alpn, verifyHost }
}
