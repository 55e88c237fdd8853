import { addressUrl, isLoopback, type ListenAddress, schemeOf } from './listener.ts'
import { authNameOf, type RequestedListener } from './listeners.ts'
import type { Problem } from './problem.ts'
import { hasPacketBoundaries, protocolOf } from './protocols.ts'
import { isSecure } from '../../base/platform/net/listen-options.ts'

/** An address of `--listen`, `GODWIT_LISTEN` or the option `listen`. */
export interface GivenAddress {
  readonly address: ListenAddress
  readonly source: string
}

export interface ConfiguredListeners {
  /** The listeners of the file. */
  readonly listeners: readonly RequestedListener[]
  /** False: a mosquitto.conf has further listeners, with restrictions that godwit cannot apply. */
  readonly isComplete: boolean
  /** A flag or variable allows clients of other machines without a log-in. */
  readonly allowPublic: boolean
}

/**
 * A listener at a given address, with the settings of the file's listener that it replaces. If it could replace several, it gets
 * the settings that they share. Adds a mistake to `problems` if that would remove a restriction.
 */
export function listenerAt(given: GivenAddress, file: ConfiguredListeners, problems: Problem[]): RequestedListener {
  const { address, source } = given
  const replaced = replacedBy(address, file.listeners)
  const refusal = refusalOf(address, replaced, file)
  if (refusal !== undefined) problems.push({ source, message: `${addressUrl(address)} ${refusal}` })
  const [first] = replaced
  if (first === undefined || refusal !== undefined) return { address, allowAnonymous: false, where: () => ({ source }) }
  const shared = Object.entries(first).filter(([key]) => agree(replaced, (one) => one[key as keyof typeof one]))
  const {
    origins,
    stomp,
    joinPackets,
    socketMode,
    advertise,
    autoCreateTopics,
    ...settings
  }: Partial<RequestedListener> = Object.fromEntries(shared)
  const { keys = [] } = protocolOf(address)
  const encrypted = isSecure(address) ? replaced.find(({ tls }) => tls) : undefined
  return {
    ...settings,
    address,
    // Stored sessions remember the listener by this name.
    name: authNameOf(first),
    tls: encrypted?.tls,
    allowAnonymous: replaced.every((one) => one.allowAnonymous && !isWidened(one, address, file)),
    ...(address.transport.startsWith('ws') && { origins, stomp }),
    ...(hasPacketBoundaries(address) && { joinPackets }),
    ...(address.transport === 'unix' && { socketMode }),
    ...(keys.includes('advertise') && { advertise }),
    ...(keys.includes('autoCreateTopics') && { autoCreateTopics }),
    where: (...path) => (path.length === 0 || path[0] === 'url' ? { source } : (encrypted ?? first).where(...path)),
  }
}

/** The listeners that an address may stand for. */
function replacedBy(address: ListenAddress, all: readonly RequestedListener[]): readonly RequestedListener[] {
  const hasTransport = (one: RequestedListener): boolean => schemeOf(one.address) === schemeOf(address)
  const hasPort = (one: RequestedListener): boolean => isSamePort(one.address, address)
  const choices = [
    all.filter((one) => addressUrl(one.address) === addressUrl(address)),
    all.filter((one) => hasTransport(one) && hasPort(one)),
    all.filter((one) => hasTransport(one) || hasPort(one)),
  ]
  return choices.find((choice) => choice.length > 0) ?? all
}

function refusalOf(
  address: ListenAddress,
  replaced: readonly RequestedListener[],
  file: ConfiguredListeners,
): string | undefined {
  const urls = replaced.map((one) => addressUrl(one.address)).join(' or ')
  const advice = 'use the scheme and port of a listener in the file, or change the address there'
  if (!file.isComplete && !replaced.some((one) => isSamePort(one.address, address)))
    return `could replace a listener that is omitted, without its restrictions: ${advice}`
  if (!agree(replaced, restrictionsOf))
    return `could replace ${urls}, which differ in their authentication, ACL or client certificates: ${advice}`
  const [first] = replaced
  if (first?.tls?.requestCert && !isSecure(address))
    return `would replace ${urls} without its client certificates: use tls:// or wss://`
  if (first?.tls?.psk && !isSecure(address))
    return `would replace ${urls} without its pre-shared keys: use tls:// or wss://`
  // The listener's own log-ins may be none, so it cannot just stop accepting anonymous clients.
  if (first?.auth && replaced.some((one) => one.allowAnonymous && isWidened(one, address, file)))
    return `would open ${urls} to more unauthenticated clients: change the address in the file`
  return undefined
}

/** What decides who may connect and what they may do, besides the general settings. */
function restrictionsOf({ auth, tls, userNameAsClientId, proxy, proxyCertificates }: RequestedListener): unknown {
  return [
    auth,
    tls?.requestCert ? [tls.requestCert, tls.ca, tls.crl] : undefined,
    tls?.psk?.file,
    userNameAsClientId === true,
    proxyCertificates ? proxy : undefined,
  ]
}

function agree(listeners: readonly RequestedListener[], valueOf: (one: RequestedListener) => unknown): boolean {
  return new Set(listeners.map((one) => JSON.stringify(valueOf(one)))).size <= 1
}

/** Whether more clients can reach the new address than the old one, and nobody has allowed that. */
function isWidened(old: RequestedListener, address: ListenAddress, { allowPublic }: ConfiguredListeners): boolean {
  const reachOf = ({ transport, host }: ListenAddress): number => (transport === 'unix' ? 0 : isLoopback(host) ? 1 : 2)
  return !allowPublic && reachOf(address) > reachOf(old.address)
}

function isSamePort(one: ListenAddress, other: ListenAddress): boolean {
  return one.transport === 'unix' ? addressUrl(one) === addressUrl(other) : one.port !== 0 && one.port === other.port
}
