// Connection URIs of libpq (PostgreSQL manual, "Connection Strings"). Any part of a mistyped URL can be a password, so no
// message quotes a value.

import { defaultSslMode } from '../sql/ssl-mode.ts'

/** The message continues a sentence that begins with the name of the setting. */
export class PostgresUrlError extends Error {
  override readonly name = 'PostgresUrlError'
}

interface ParameterRule {
  /** The environment variable with its default. */
  readonly variable?: string
  /** Empty: the parameter is not honoured. Undefined: any text. */
  readonly values?: readonly string[] | { readonly pattern: RegExp; readonly text: string }
}

const seconds = { pattern: /^-?\d{1,6}$/, text: 'a whole number of seconds' }
const tlsVersions = ['TLSv1.2', 'TLSv1.3']
const method = '(?:password|md5|scram-sha-256|none|gss|sspi|oauth)'
const methods = {
  pattern: new RegExp(`^(!?)${method}(?:,\\1${method})*$`),
  text: 'a list of password, md5, scram-sha-256 and none, with ! before all or none of them',
}

const rules = {
  host: { variable: 'PGHOST' },
  port: { variable: 'PGPORT' },
  dbname: { variable: 'PGDATABASE' },
  user: { variable: 'PGUSER' },
  options: { variable: 'PGOPTIONS' },
  application_name: { variable: 'PGAPPNAME' },
  fallback_application_name: {},
  connect_timeout: { variable: 'PGCONNECT_TIMEOUT', values: seconds },
  keepalives: { values: ['0', '1'] },
  keepalives_idle: { values: { ...seconds, pattern: /^\d{1,4}$/ } },
  sslmode: { variable: 'PGSSLMODE', values: ['disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full'] },
  sslnegotiation: { variable: 'PGSSLNEGOTIATION', values: ['postgres', 'direct'] },
  sslrootcert: { variable: 'PGSSLROOTCERT' },
  sslcrl: { variable: 'PGSSLCRL' },
  sslcert: { variable: 'PGSSLCERT' },
  sslkey: { variable: 'PGSSLKEY' },
  ssl_min_protocol_version: { variable: 'PGSSLMINPROTOCOLVERSION', values: tlsVersions },
  ssl_max_protocol_version: { variable: 'PGSSLMAXPROTOCOLVERSION', values: tlsVersions },
  channel_binding: { variable: 'PGCHANNELBINDING', values: ['disable', 'prefer', 'require'] },
  require_auth: { variable: 'PGREQUIREAUTH', values: methods },
  // Only the values that describe what happens in any case.
  target_session_attrs: { variable: 'PGTARGETSESSIONATTRS', values: ['any', 'read-write', 'primary'] },
  gssencmode: { variable: 'PGGSSENCMODE', values: ['disable', 'prefer'] },
  sslcertmode: { variable: 'PGSSLCERTMODE', values: ['allow'] },
  client_encoding: { values: { pattern: /^utf-?8$/i, text: 'UTF8' } },
  sslsni: { variable: 'PGSSLSNI', values: ['1'] },
  sslcompression: { values: ['0'] },
  load_balance_hosts: { values: ['disable'] },
  // Their variables would change which server is used or trusted, so they must not be ignored either.
  hostaddr: { variable: 'PGHOSTADDR', values: [] },
  service: { variable: 'PGSERVICE', values: [] },
  sslcrldir: { variable: 'PGSSLCRLDIR', values: [] },
  requirepeer: { variable: 'PGREQUIREPEER', values: [] },
  requiressl: { variable: 'PGREQUIRESSL', values: [] },
} as const satisfies Record<string, ParameterRule>

export type PostgresParameters = { -readonly [Name in keyof typeof rules]?: string }

export interface PostgresServer {
  /** A name, an address, or the directory of a Unix socket. Empty: the default directory. */
  readonly host: string
  readonly port: number
}

export interface PostgresUrl {
  /** Without the password. */
  readonly shown: string
  readonly password: string | undefined
  readonly servers: readonly PostgresServer[]
  readonly parameters: Readonly<PostgresParameters>
}

export const postgresUrlText = 'must be a URL like postgres://user@host:5432/database'
const malformedText = `${postgresUrlText}, with special characters in percent-encoding`

// No `@` after the hosts: it would be the end of a password that contains `/` or `?`.
const shape = /^(postgres(?:ql)?:\/\/)(?:([^:/?\s]*)(?::([^/?]*))?@)?([^/?@#\s]*)(\/[^?@#\s]*)?(?:\?([^@#\s]*))?$/i

/** @param env has the defaults, such as PGSSLMODE @throws PostgresUrlError */
export function parsePostgresUrl(text: string, env: Readonly<Record<string, string | undefined>> = {}): PostgresUrl {
  const [, scheme, user = '', password = '', hosts = '', path = '', query = ''] = shape.exec(text.trim()) ?? []
  if (scheme === undefined) refuse(malformedText)
  const shown = `${scheme.toLowerCase()}${user && `${user}@`}${hosts}${path}${query && `?${query}`}`
  if (/password\s*=/i.test(decode(shown))) refuse('must not have a password as a parameter: use passwordFile')
  const written = new Map([['user', decode(user)], ['dbname', decode(path.slice(1))], ...hostsOf(hosts)])
  for (const [name, value] of written) if (value === '') written.delete(name)
  for (const [name, value] of pairsOf(query)) written.set(name, value)
  const parameters: PostgresParameters = {}
  for (const [name, { variable, values }] of Object.entries<ParameterRule>(rules)) {
    const value = written.get(name) ?? (variable && env[variable])
    // An empty choice is a mistake, such as a template with a missing value.
    if (value === undefined || (value === '' && !(written.has(name) && values))) continue
    check(written.has(name) ? `the parameter ${name}` : `the variable ${variable} as a default`, value, values)
    parameters[name as keyof PostgresParameters] = value
  }
  parameters.sslmode ??= defaultSslMode((parameters.host ?? '').split(','), parameters.sslrootcert)
  checkCombination(parameters)
  return { shown, password: decode(password) || undefined, servers: serversOf(parameters), parameters }
}

function hostsOf(list: string): readonly (readonly [string, string])[] {
  const parts = list
    .split(',')
    .map((one) => /^(?:\[([^\]]+)\]|([^:[\]]*))(?::(\d*))?$/.exec(one) ?? refuse(malformedText))
  return [
    ['host', parts.map(([, address, name]) => decode(address ?? name!)).join()],
    ['port', parts.map(([, , , port = '']) => port).join()],
  ]
}

function* pairsOf(query: string): Generator<readonly [string, string]> {
  for (const pair of query.split('&').filter(Boolean)) {
    const [name = '', value, ...more] = pair.split('=').map(decode)
    if (value === undefined || more.length > 0)
      refuse('must have parameters like name=value; write = in a value as %3D')
    if (name === 'ssl' && value === 'true') yield ['sslmode', 'require']
    else if (Object.hasOwn(rules, name)) yield [name, value]
    else
      refuse(
        `has ${/^[a-z_-]{1,32}$/i.test(name) ? `the parameter ${name}, which` : 'a parameter that'} is not supported`,
      )
  }
}

function check(source: string, value: string, values: ParameterRule['values']): void {
  if (values === undefined || ('pattern' in values ? values.pattern.test(value) : values.includes(value))) return
  const allowed = 'pattern' in values ? values.text : values.join(', ')
  refuse(`has ${source}, which ${allowed ? `must be ${allowed}` : 'is not supported'}`)
}

function checkCombination({ sslmode, sslrootcert, sslnegotiation, channel_binding }: PostgresParameters): void {
  if (sslrootcert === 'system' && sslmode !== 'verify-full') refuse('needs sslmode=verify-full for sslrootcert=system')
  if (sslnegotiation === 'direct' && ['disable', 'allow', 'prefer'].includes(sslmode!))
    refuse('needs sslmode=require or stronger for sslnegotiation=direct')
  if (channel_binding === 'require' && sslmode === 'disable') refuse('needs TLS for channel_binding=require')
}

function serversOf({ host = '', port = '' }: PostgresParameters): PostgresServer[] {
  const hosts = host.split(',')
  const ports = port.split(',').map((one) => (/^\d*$/.test(one) ? Number(one || 5432) : 0))
  if (ports.some((one) => one < 1 || one > 65_535)) refuse('must have ports from 1 to 65535')
  if (ports.length > 1 && ports.length !== hosts.length) refuse('must have one port, or one for each host')
  const isHost = (one: string): boolean => /^(\/.*|[\w.-]*)$/.test(one) || URL.canParse(`postgres://[${one}]`)
  if (!hosts.every(isHost)) refuse('must have host names, addresses or absolute directories as hosts')
  return hosts.map((one, at) => ({ host: one, port: ports[at] ?? ports[0]! }))
}

function decode(text: string): string {
  if (text.includes('%00')) refuse('must not contain %00')
  try {
    return decodeURIComponent(text)
  } catch {
    return refuse('has a % that starts no percent-encoding: write %25')
  }
}

function refuse(why: string): never {
  throw new PostgresUrlError(why)
}
