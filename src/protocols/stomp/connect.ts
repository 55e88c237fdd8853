// Reads the headers of CONNECT.
import { isValidUserName } from '../../clients/access/login/plain.ts'
import { type Credentials, isAnonymous, noCredentials } from '../amqp/model/credentials.ts'
import { hasLogIns } from '../amqp/model/open-tenant.ts'
import type { BrokerParts } from '../../broker/parts.ts'
import type { Client } from '../../clients/connections/client.ts'
import { MqttError, Reason } from '../../base/message/reason.ts'
import { type Headers, protocolError, type StompVersion } from './frames.ts'

export const versions: readonly StompVersion[] = ['1.0', '1.1', '1.2']
const minHeartbeatMs = 1000
/** The longest keep alive of MQTT. */
const maxHeartbeatMs = 65_535_000

/** The highest version that both sides have. @throws MqttError */
export function versionOf(headers: Headers): StompVersion {
  const accepted = (headers.get('accept-version') ?? '1.0').split(',').map((text) => text.trim())
  const version = versions.findLast((one) => accepted.includes(one))
  if (version !== undefined) return version
  throw new MqttError(Reason.unsupportedProtocolVersion, 'godwit', `accept-version has none of ${versions.join(', ')}`)
}

/** The agreed intervals. 0: that side sends no heartbeats. @throws MqttError */
export function heartbeatsOf(headers: Headers): { readonly clientMs: number; readonly serverMs: number } {
  const offer = /^ *(\d+) *, *(\d+) *$/.exec(headers.get('heart-beat') ?? '0,0')
  if (offer === null) throw protocolError('heart-beat must be two numbers of milliseconds, such as 10000,10000')
  const agreed = (ms: number): number => ms && Math.min(Math.max(ms, minHeartbeatMs), maxHeartbeatMs)
  return { clientMs: agreed(Number(offer[1])), serverMs: agreed(Number(offer[2])) }
}

/** @throws MqttError */
export function credentialsOf(client: Client, headers: Headers, parts: BrokerParts): Credentials {
  // Some libraries send empty headers for missing credentials.
  const username = headers.get('login') || undefined
  const passcode = headers.get('passcode') || undefined
  if (username !== undefined && !isValidUserName(username)) throw protocolError('login is not a valid user name')
  const sent = { username, password: passcode === undefined ? undefined : Buffer.from(passcode) }
  return passcode !== undefined && isAnonymous(client, sent, parts) ? noCredentials : sent
}

/** Most clients send the name of the server as `host`, so only a virtual host of the configuration selects a tenant. */
export function tenantOfHost(headers: Headers, { tenants }: BrokerParts): string | undefined {
  return tenants.virtualHosts.listedTenant(headers.get('host') ?? '')
}

/** A log-in decides the tenant, and only a `host` that names another one is refused. */
export function hostRefusal(client: Client, headers: Headers, parts: BrokerParts): MqttError | undefined {
  const host = headers.get('host') ?? ''
  const tenant = tenantOfHost(headers, parts) ?? (hasLogIns(parts) && parts.tenants.has(host) ? host : undefined)
  if (tenant === undefined || tenant === client.topicPrefix?.tenant) return undefined
  return new MqttError(
    Reason.notAuthorized,
    'godwit',
    `host names the tenant '${tenant}', which needs one of its users`,
  )
}
