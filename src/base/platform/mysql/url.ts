// URLs of MySQL and MariaDB. The parameters for TLS are those of libpq, so both kinds of databases are set up alike. Any part of a
// mistyped URL can be a password, so no message quotes a value.

import { attempt } from '../../util/attempt.ts'
import { defaultSslMode } from '../sql/ssl-mode.ts'

const sslModes = ['disable', 'prefer', 'require', 'verify-ca', 'verify-full']
const names = ['sslmode', 'sslrootcert', 'sslcert', 'sslkey', 'socket'] as const

export type MysqlParameters = { [Name in (typeof names)[number]]?: string }

export interface MysqlUrl {
  /** Without the password. */
  readonly shown: string
  readonly host: string
  readonly port: number
  readonly user: string
  readonly password: string | undefined
  readonly database: string
  readonly parameters: Readonly<MysqlParameters>
}

const malformed = 'must be a URL like mysql://user@host:3306/database, with special characters in percent-encoding'

// No `@` after the host: it would be the end of a password that contains `/` or `?`.
const shape =
  /^((?:mysql|mariadb):\/\/)([^:/?\s]+)(?::([^/?]*))?@((?:\[([\da-f:.]+)\]|([\w.-]*))(?::(\d{1,5}))?(?:\/([^?@#\s]*))?(?:\?([^@#\s]*))?)$/i

/** @returns a text that continues the name of the setting, if the URL is wrong */
export function parseMysqlUrl(text: string): MysqlUrl | string {
  const [, scheme, user = '', password = '', rest, address, name, port = '3306', database = '', query = ''] =
    shape.exec(text.trim()) ?? []
  const decoded = attempt(() => [user, password, database, query].map(decodeURIComponent))
  if (scheme === undefined || !decoded) return malformed
  if (Number(port) < 1 || Number(port) > 65_535) return 'must have a port from 1 to 65535'
  const host = address ?? (name || 'localhost')
  const parameters = parametersOf(query, host)
  if (typeof parameters === 'string') return parameters
  return {
    shown: `${scheme.toLowerCase()}${user}@${rest}`,
    host,
    port: Number(port),
    user: decoded[0]!,
    password: decoded[1] || undefined,
    database: decoded[2]!,
    parameters,
  }
}

function parametersOf(query: string, host: string): MysqlParameters | string {
  const parameters: MysqlParameters = {}
  for (const pair of query.split('&').filter(Boolean)) {
    const [key, value, ...more] = pair.split('=').map(decodeURIComponent)
    const name = names.find((one) => one === key)
    if (name === undefined) return `has an unsupported parameter: use ${names.join(', ')}`
    if (!value || more.length > 0) return 'must have parameters like name=value; write = in a value as %3D'
    parameters[name] = value
  }
  const { sslrootcert, sslcert, sslkey } = parameters
  const sslmode = (parameters.sslmode ??= defaultSslMode([parameters.socket === undefined ? host : ''], sslrootcert))
  if (!sslModes.includes(sslmode)) return `has the parameter sslmode, which must be ${sslModes.join(', ')}`
  if (sslrootcert === 'system' && sslmode !== 'verify-full') return 'needs sslmode=verify-full for sslrootcert=system'
  if (sslmode === 'verify-ca' && sslrootcert === undefined) return 'needs sslrootcert for sslmode=verify-ca'
  return (sslcert === undefined) === (sslkey === undefined) ? parameters : 'needs both sslcert and sslkey, or neither'
}
