import { parseHostPort } from '../../base/util/host-port.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import type { Durability } from '../../store/port.ts'
import { adminAllowPublic } from './admin.ts'
import type { ParsedFile, ProblemPlace } from './file.ts'
import { besideFile, type ReadFile, tryRead } from './files.ts'
import {
  addressUrl,
  isOpenToOthers,
  type ListenAddress,
  type Listener,
  openText,
  type PemFile,
  schemeOf,
  type TlsSettings,
} from './listener.ts'
import { isEncrypted, type KeyPair } from '../../base/platform/tls/contexts.ts'
import type { PskSettings } from '../../base/platform/tls/psk.ts'
import type { FileListener } from './listener-schema.ts'
import { optionPrefix } from './options.ts'
import type { Problem } from './problem.ts'
import { hasPacketBoundaries, protocolKeys, protocolOf, protocols } from './protocols.ts'
import type { FileAuth } from './auth-schema.ts'

/** A requested listener, and its place in the configuration for messages. */
export interface RequestedListener extends Omit<FileListener, 'url'> {
  readonly address: ListenAddress
  /** Place of the listener, or of a key in it. */
  readonly where: (...path: PropertyKey[]) => ProblemPlace
}

const defaultAddresses: readonly ListenAddress[] = [
  { transport: 'tcp', host: '127.0.0.1', port: 1883, path: '' },
  { transport: 'ws', host: '127.0.0.1', port: 8083, path: '/mqtt', anyPath: true },
]

const anyHost = /^[0.:]+$/

/** Pods share one file, so a Kafka listener on all addresses announces the host at which other nodes reach its node. */
export function withNodeHost(wanted: RequestedListener, nodeAddress: string | undefined): RequestedListener {
  const { address, advertise } = wanted
  if (advertise || !anyHost.test(address.host) || !protocolOf(address).keys?.includes('advertise')) return wanted
  const node = parseHostPort(nodeAddress ?? '')
  return typeof node === 'string' ? wanted : { ...wanted, advertise: { host: node.host, port: address.port } }
}

/** The listeners of the file, or else the default ones. */
export function configuredListeners(file: ParsedFile | undefined): readonly RequestedListener[] {
  if (!file?.values.listeners)
    return defaultAddresses.map((address) => ({ address, allowAnonymous: false, where: () => ({ source: 'default' }) }))
  return file.values.listeners.map(({ url, ...listener }, at) => ({
    ...listener,
    address: url,
    where: (...path) => file.where(['listeners', at, ...path]),
  }))
}

/**
 * Opens the files of a listener. Adds mistakes to `problems`; with any, the listener must not be used.
 * @param durability see `durabilitiesOf`
 */
export function openListener(
  wanted: RequestedListener,
  durability: Durability,
  psk: PskSettings | undefined,
  readFile: ReadFile,
  problems: Problem[],
): Listener {
  const { address, tls, allowAnonymous, where, auth: _auth, name: _name, ...settings } = wanted
  const { origins, socketMode, stomp, joinPackets, advertise } = settings
  const url = addressUrl(address)
  const wrong = (key: string, message: string): void => void problems.push({ ...where(key), message })
  const trustUserNames = allowAnonymous ? settings.trustUserNames : undefined
  const optional = definedOnly({ ...settings, trustUserNames, authName: authNameOf(wanted) })
  const listener = { ...optional, ...address, url, allowAnonymous, durability }
  if (address.transport === 'unix' && tls) {
    wrong('tls', 'a Unix socket cannot use TLS')
    return listener
  }
  if (socketMode !== undefined && address.transport !== 'unix') wrong('socketMode', `${url} is not a Unix socket`)
  if (origins && !address.transport.startsWith('ws'))
    wrong('origins', `${url} is not a WebSocket address: only WebSockets have origins`)
  if (stomp && !address.transport.startsWith('ws'))
    wrong('stomp', `${url} is not a WebSocket address: STOMP over TCP needs a stomp:// or stomps:// listener`)
  if (joinPackets !== undefined && !hasPacketBoundaries(address))
    wrong('joinPackets', `${url} is not an MQTT listener with TLS or WebSocket`)
  const { title, keys = [] } = protocolOf(address)
  for (const key of protocolKeys) {
    if (!wanted[key] || keys.includes(key)) continue
    const titles = Object.values(protocols).flatMap((other) => (other.keys?.includes(key) ? other.title : []))
    wrong(key, `${url} is not a ${titles.join(' or ')} listener`)
  }
  if (keys.includes('advertise') && anyHost.test((advertise ?? address).host))
    wrong(
      'url',
      `${url} must advertise an address that ${title} clients can reach: set advertise: HOST:PORT in the file`,
    )
  const secure = address.transport === 'tls' || address.transport === 'wss'
  if (tls && secure) return { ...listener, tls: { ...openTls(tls, wanted, readFile, problems), ...(psk && { psk }) } }
  const secureScheme = schemeOf({ ...address, transport: address.transport === 'tcp' ? 'tls' : 'wss' })
  if (tls) wrong('tls', `${url} does not use TLS: change its url to ${secureScheme}://`)
  if (secure)
    wrong(
      'url',
      `${url} needs a certificate, which can only be set in a configuration file: tls: { cert: FILE, key: FILE }`,
    )
  return listener
}

/** Whether a listener learns the certificates of its clients. */
export function hasCertificates({ tls, proxyCertificates }: RequestedListener): boolean {
  return Boolean(tls?.requestCert) || proxyCertificates === true
}

/** The name of a listener that has its own `auth`. */
export function authNameOf({ auth, name, address }: RequestedListener): string | undefined {
  return auth && (name ?? addressUrl(address))
}

function openTls(
  tls: NonNullable<FileListener['tls']>,
  { where }: RequestedListener,
  readFile: ReadFile,
  problems: Problem[],
): TlsSettings {
  const { requestCert, ca, crl, crlScope, sni, minVersion, ciphers } = tls
  if (requestCert && ca === undefined)
    problems.push({ ...where('tls', 'requestCert'), message: 'requires ca to verify client certificates' })
  if (crl && !requestCert)
    problems.push({ ...where('tls', 'crl'), message: 'has no effect without requestCert: true or optional' })
  if (crlScope && !crl) problems.push({ ...where('tls', 'crlScope'), message: 'has no effect without crl' })
  const pem = (block: string, path: string, ...key: PropertyKey[]): PemFile => {
    const place = where('tls', ...key)
    const file = besideFile(place.source, path)
    const text = tryRead(readFile, file, false, (message) => problems.push({ ...place, message }))
    // Often `cert` and `key` are swapped.
    if (text?.includes(block) === false) problems.push({ ...place, message: `${file} contains no "${block}"` })
    return { file, pem: text ?? '' }
  }
  const certificate = '-----BEGIN CERTIFICATE-----'
  const pair = (
    named: { cert: string; key: string; passphraseFile?: string | undefined },
    ...at: PropertyKey[]
  ): KeyPair => {
    const cert = pem(certificate, named.cert, ...at, 'cert')
    const key = pem('PRIVATE KEY-----', named.key, ...at, 'key')
    if (named.passphraseFile === undefined) {
      if (isEncrypted(key))
        problems.push({
          ...where('tls', ...at, 'key'),
          message: `${key.file} is encrypted: provide its passphrase with passphraseFile: FILE`,
        })
      return { cert, key }
    }
    const place = where('tls', ...at, 'passphraseFile')
    const file = besideFile(place.source, named.passphraseFile)
    const text = tryRead(readFile, file, true, (message) => problems.push({ ...place, message }))
    if (text === undefined) return { cert, key }
    // Removes a byte order mark and the line end.
    const passphrase = text.replace(/^\uFEFF|[\r\n]+$/g, '')
    if (passphrase === '') problems.push({ ...place, message: `${file} contains no passphrase` })
    return { cert, key, passphrase }
  }
  const authorities = (named: string | readonly string[]): PemFile => {
    if (typeof named === 'string') return pem(certificate, named, 'ca')
    const files = named.map((file, at) => pem(certificate, file, 'ca', at))
    return { file: files.map(({ file }) => file).join(', '), pem: files.map((file) => file.pem).join('\n') }
  }
  checkHosts(sni, where, problems)
  return {
    ...(tls.cert !== undefined && tls.key !== undefined && pair({ ...tls, cert: tls.cert, key: tls.key })),
    requestCert,
    ...(ca !== undefined && { ca: authorities(ca) }),
    ...(String(minVersion) === '1.3' && { minVersion: 'TLSv1.3' as const }),
    ...definedOnly({ ciphers, crlScope }),
    ...(crl && { crl: crl.map((file, at) => pem('-----BEGIN X509 CRL-----', file, 'crl', at)) }),
    ...(sni && { sni: sni.map(({ hosts, ...named }, at) => ({ hosts, ...pair(named, 'sni', at) })) }),
  }
}

/** A repeated host would silently get the last certificate. */
function checkHosts(
  sni: NonNullable<FileListener['tls']>['sni'],
  where: RequestedListener['where'],
  problems: Problem[],
): void {
  const taken = new Set<string>()
  for (const [at, { hosts }] of sni?.entries() ?? [])
    for (const [which, host] of hosts.entries()) {
      if (taken.has(host))
        problems.push({ ...where('tls', 'sni', at, 'hosts', which), message: `${host} is listed twice` })
      taken.add(host)
    }
}

/** Checks that need all listeners: ports used twice, and public access without log-in. @returns the problems of the second kind */
export function checkTogether(
  listeners: readonly RequestedListener[],
  { allowPublic, isOnlyForAdmin, hasGeneralAuth }: Record<'allowPublic' | 'isOnlyForAdmin' | 'hasGeneralAuth', boolean>,
  problems: Problem[],
): Problem[] {
  const withoutLogIn: Problem[] = []
  const taken = new Map<string, string>()
  for (const { address, allowAnonymous, auth: own, tls, proxy, where } of listeners) {
    const auth = hasGeneralAuth || own !== undefined
    const url = addressUrl(address)
    const isUnix = address.transport === 'unix'
    const port = isUnix ? url : `${address.host.toLowerCase()} ${address.port}`
    const other = taken.get(port)
    if (other !== undefined && isUnix) problems.push({ ...where('url'), message: `${url} is listed twice` })
    else if (other !== undefined && address.port !== 0) {
      problems.push({ ...where('url'), message: `${url} uses the same port as ${other}` })
    }
    taken.set(port, url)
    const needsKey = tls?.psk !== undefined && tls.cert === undefined
    if (allowPublic || !isOpenToOthers({ host: address.host, proxy }) || needsKey || (auth && !allowAnonymous)) continue
    const place = where('url')
    // The library reads no variables.
    const settings = place.source.startsWith(optionPrefix) ? 'auth' : 'auth, or GODWIT_FIRST_USER'
    const why = auth
      ? 'accepts anonymous clients (allowAnonymous)'
      : `clients do not have to authenticate (${settings})`
    const how = isOnlyForAdmin
      ? `allowPublic opens only the REST API here. To open both, also set ${adminAllowPublic}`
      : howToOpen(place)
    withoutLogIn.push({ ...place, message: `${url} is ${openText(address)}, and ${why}. ${how}` })
  }
  return withoutLogIn
}

function howToOpen({ source, line }: ProblemPlace): string {
  if (line !== undefined) return `To open it anyway, add this line to ${source}: allowPublic: true`
  if (source.startsWith('--')) return 'To open it anyway, add: --allow-public'
  if (source.startsWith(optionPrefix)) return 'To open it, pass authenticate, or allowPublic: true'
  return 'To open it anyway, set: GODWIT_ALLOW_PUBLIC=true'
}

/** Adds a mistake to `problems` for each listener whose `proxyCertificates` cannot work. @param general the section `auth` */
export function checkProxyCertificates(
  listeners: readonly RequestedListener[],
  general: FileAuth | undefined,
  problems: Problem[],
): void {
  for (const { proxyCertificates, proxy, tls, auth, where } of listeners) {
    if (!proxyCertificates) continue
    const wrong = (message: string): void => void problems.push({ ...where('proxyCertificates'), message })
    if (!proxy)
      wrong('requires the addresses of the proxies that are trusted to pass certificate names: proxy: [ADDRESS]')
    if (tls?.requestCert)
      wrong("cannot be combined with tls.requestCert, because a connection would also have the proxy's certificate")
    if (tls?.psk) wrong("cannot be combined with tls.psk, because a connection would also have the proxy's identity")
    const name = (auth ?? general)?.certificate?.user ?? 'cn'
    if (name !== 'cn')
      wrong(`a PROXY header carries only the common name, so auth.certificate.user must be cn, not ${name}`)
  }
}
