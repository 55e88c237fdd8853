// A connection to MySQL or MariaDB for prepared statements.

import { readFileSync } from 'node:fs'
import { connect as connectSocket, type Socket } from 'node:net'
import { rootCertificates } from 'node:tls'
import mysql from 'mysql2'
import {
  HandshakeError,
  ParameterError,
  QueryError,
  serverTimeoutMs,
  type SqlConnect,
  type SqlResult,
  type SqlValue,
} from '../sql/connection.ts'
import { withSslRemedy } from '../sql/ssl-mode.ts'
import { systemAuthorities } from '../tls/trust.ts'
import { type MysqlParameters, type MysqlUrl, parseMysqlUrl } from './url.ts'

export const connect: SqlConnect = async ({ url, readPassword }, signal, ended) => {
  const parsed = parseMysqlUrl(url)
  if (typeof parsed === 'string') throw new Error(`the URL ${parsed}`)
  const { host, port, user, database, parameters } = parsed
  const usesTls = parameters.sslmode !== 'disable' && parameters.socket === undefined
  const options = { ...(usesTls && { ssl: tlsOptions(parameters) }), password: readPassword() ?? '' }
  const stream = socketOf(parsed)
  const connection = mysql.createConnection({
    ...options,
    host,
    port,
    user,
    database,
    stream,
    // Tells the driver that the stream is a Unix socket, on which MySQL expects a password that is not encrypted.
    ...(parameters.socket !== undefined && { socketPath: parameters.socket }),
    connectTimeout: 0,
    rowsAsArray: true,
    jsonStrings: true,
    supportBigNumbers: true,
    trace: false,
    flags: ['-LOCAL_FILES'],
    // The default log-in of MySQL 8 needs this without TLS. The modes that verify the server always have TLS.
    allowPublicKeyRetrieval: true,
  })
  connection.on('error', ended).on('end', ended)
  let isGreeted = false
  stream.prependOnceListener('data', () => (isGreeted = true))
  // The driver has no mode `prefer`. A second attempt would not do, because the server blocks a host after aborted handshakes.
  if (usesTls && parameters.sslmode === 'prefer')
    stream.prependOnceListener('data', (greeting: Buffer) => {
      if (lacksTls(greeting)) Object.assign(connection.config, { ssl: false })
    })
  signal.addEventListener('abort', () => {
    connection.end(() => {})
    stream.destroy()
  })
  await new Promise<void>((resolve, reject) =>
    connection.connect((error) => (error ? reject(notConnected(error, isGreeted, parameters)) : resolve())),
  )
  // Otherwise the first query begins a transaction, which sees no later change and keeps its locks.
  await new Promise<void>((resolve, reject) =>
    connection.query('set autocommit = 1', (error) => (error ? reject(error) : resolve())),
  )
  // MariaDB and MySQL each have only one of these variables.
  for (const limit of [`max_statement_time = ${serverTimeoutMs / 1000}`, `max_execution_time = ${serverTimeoutMs}`])
    if (await new Promise((resolve) => connection.query(`set ${limit}`, (error) => resolve(!error)))) break
  return { query: (text, values) => query(connection, text, values) }
}

/** A refusal by the server has a positive number. Of those, only "Bad handshake" counts against our host. */
function notConnected(
  { message, code, errno = 0 }: mysql.QueryError,
  isGreeted: boolean,
  { sslmode }: MysqlParameters,
): Error {
  const isUnfinished = isGreeted && (errno <= 0 || code === 'ER_HANDSHAKE_ERROR')
  const text = withSslRemedy(message || code, sslmode)
  return isUnfinished ? new HandshakeError(text) : new Error(text)
}

function socketOf({ host, port, parameters }: MysqlUrl): Socket {
  if (parameters.socket !== undefined) return connectSocket(parameters.socket)
  // The driver gives no address to TLS, which then compares the certificate with `_host` of the socket, or else with localhost.
  return Object.assign(connectSocket({ host, port, noDelay: true, keepAlive: true }), { _host: host })
}

/** The packet HandshakeV10 has a header, the version as text, 13 further bytes, and then the capabilities. */
function lacksTls(greeting: Buffer): boolean {
  const [protocolVersion, clientSsl] = [10, 0x800]
  const at = greeting.indexOf(0, 5) + 14
  return greeting[4] === protocolVersion && at + 2 <= greeting.length && (greeting.readUInt16LE(at) & clientSsl) === 0
}

/** Reads the files at each call, so that renewed certificates are used. */
function tlsOptions({ sslmode, sslrootcert = 'system', sslcert, sslkey }: MysqlParameters): mysql.SslOptions {
  const own = sslcert === undefined ? {} : { cert: readFileSync(sslcert), key: readFileSync(sslkey!) }
  const verifyIdentity = sslmode === 'verify-full'
  if (sslrootcert === 'system' && !verifyIdentity) return { ...own, rejectUnauthorized: false }
  const ca =
    sslrootcert === 'system' ? [...rootCertificates, ...systemAuthorities(process.env)] : readFileSync(sslrootcert)
  return { ...own, ca, rejectUnauthorized: true, verifyIdentity }
}

function query(connection: mysql.Connection, text: string, values: readonly SqlValue[]): Promise<SqlResult> {
  return new Promise((resolve, reject) => {
    connection.execute(text, [...values], (error, rows: unknown, fields: readonly mysql.FieldPacket[] | undefined) => {
      if (error) return reject(classified(error, values))
      // A call of a procedure has a list of results, and a statement that is no query has no fields.
      const isCall = Array.isArray(fields?.[0])
      const columns = ((isCall ? fields[0] : fields) ?? []) as readonly mysql.FieldPacket[]
      const table = isCall ? (rows as unknown[])[0] : rows
      resolve({ columns: columns.map(({ name }) => name), rows: Array.isArray(table) ? (table as unknown[][]) : [] })
    })
  })
}

/** Illegal mix of collations (three forms), invalid character string, incorrect string value, impossible conversion. */
const characterErrors = [1267, 1270, 1271, 1300, 1366, 3988]
/** Shutdown, lock wait time-out, interrupted query, killed connection, statement time-outs, disconnect for inactivity. */
const serverErrors = [1053, 1205, 1317, 1927, 1969, 3024, 4031]

function classified(error: mysql.QueryError, values: readonly SqlValue[]): Error {
  const { fatal, errno = 0, sqlState, message } = error
  if (fatal || sqlState === undefined || serverErrors.includes(errno)) return error
  // Each character set has ASCII, so such an error is then one of the query.
  const isForeign = values.some((value) => /\P{ASCII}/u.test(String(value)))
  return isForeign && characterErrors.includes(errno) ? new ParameterError() : new QueryError(message)
}
