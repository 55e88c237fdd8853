// Opens a connection as libpq does. The driver alone has no `prefer` and `allow`, and answers any request for a password.

import { existsSync, readFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import type { ConnectionOptions, SecureVersion } from 'node:tls'
import { attempt } from '../../util/attempt.ts'
import pg from 'pg'
import { withSslRemedy } from '../sql/ssl-mode.ts'
import { listsIn } from '../tls/contexts.ts'
import { trustingContext } from '../tls/trust.ts'
import type { PostgresParameters, PostgresServer } from './url.ts'

export interface PostgresLogin {
  readonly server: PostgresServer
  readonly parameters: PostgresParameters
  /** Undefined: that of PGPASSWORD or ~/.pgpass. */
  readonly password: string | undefined
  /** Waits for `connected`, which it may end with a time limit. The caller closes the client, also after an error. */
  readonly watch: (client: pg.Client, connected: Promise<unknown>) => Promise<unknown>
  /** False: the caller has closed this client. */
  readonly isWanted: (client: pg.Client) => boolean
  /** The driver sends a query without waiting for the answers to earlier ones. */
  readonly pipeline?: boolean
}

/** Whether each attempt uses TLS, by `sslmode`. */
const attempts: Readonly<Record<string, readonly boolean[]>> = {
  disable: [false],
  allow: [false, true],
  prefer: [true, false],
}

/** @throws the reason of each attempt */
export async function logIn(login: PostgresLogin): Promise<pg.Client> {
  const { server, parameters, password, watch, isWanted, pipeline } = login
  const host = server.host || (existsSync('/var/run/postgresql') ? '/var/run/postgresql' : '/tmp')
  const reasons = new Set<string>()
  const errors: unknown[] = []
  for (const usesTls of host.startsWith('/') ? [false] : (attempts[parameters.sslmode!] ?? [true])) {
    const client = new pg.Client({ ...driverOptions(parameters, usesTls), host, port: server.port, password, pipeline })
    let hasFailed = false
    let isReached = false
    client.on('error', () => {})
    client.connection.once('connect', () => (isReached = true))
    const checkMethod = guardAuthentication(client, parameters, usesTls)
    const connected = client.connect().then(checkMethod, (error: unknown) => {
      hasFailed = true
      throw error
    })
    try {
      await watch(client, connected)
      return client
    } catch (error) {
      client.connection.stream.destroy()
      const explained = withSslRemedy((error as Error).message, parameters.sslmode)
      if (explained !== (error as Error).message) throw new Error(explained, { cause: error })
      // Only a refusal by the server or a failed handshake leads to the next attempt.
      const mayRetry = hasFailed && isReached && !(error instanceof AuthenticationRefusal) && isWanted(client)
      if (!mayRetry && reasons.size === 0) throw error
      reasons.add(lacksPassword(client, error as Error) ? noPassword : (error as Error).message)
      errors.push(error)
      if (!mayRetry) break
    }
  }
  if (reasons.size > 1) reasons.delete('The server does not support SSL connections')
  throw new AggregateError(errors, [...reasons].join('; '))
}

const noPassword = 'the server requires a password, but none is configured: set passwordFile'

/** The driver has looked in PGPASSWORD and ~/.pgpass by now. */
function lacksPassword({ password }: pg.Client, error: Error): boolean {
  return (
    !password &&
    (error instanceof pg.DatabaseError ? error.code === '28P01' : error.message.includes('client password'))
  )
}

function driverOptions(parameters: PostgresParameters, usesTls: boolean): pg.ClientConfig {
  const { user, dbname, options, application_name, fallback_application_name = 'godwit' } = parameters
  return {
    user,
    options,
    application_name,
    fallback_application_name,
    database: dbname,
    ssl: usesTls && tlsOptions(parameters),
    sslnegotiation: usesTls && parameters.sslnegotiation === 'direct' ? 'direct' : 'postgres',
    enableChannelBinding: usesTls && parameters.channel_binding !== 'disable',
    keepAlive: parameters.keepalives !== '0',
    keepAliveInitialDelayMillis: Number(parameters.keepalives_idle ?? 0) * 1000,
  }
}

/** Reads the files at each call, so that renewed certificates are used. */
function tlsOptions(parameters: PostgresParameters): ConnectionOptions {
  const { sslmode, sslrootcert } = parameters
  const ca = sslrootcert === 'system' ? undefined : readTlsFile(sslrootcert, 'root.crt')
  const cert = readTlsFile(parameters.sslcert, 'postgresql.crt')
  const key = cert && readTlsFile(parameters.sslkey, 'postgresql.key')
  if (sslmode === 'verify-ca' && !ca) throw new Error('sslmode=verify-ca needs sslrootcert')
  if (cert && !key) throw new Error('sslcert needs sslkey')
  const crl = readTlsFile(parameters.sslcrl, 'root.crl')
  const lists = listsIn(crl?.toString() ?? '')
  const options = {
    ca,
    cert,
    key,
    // A file without a list must fail, and not turn the check off.
    crl: lists.length > 0 ? lists : crl,
    minVersion: parameters.ssl_min_protocol_version as SecureVersion | undefined,
    maxVersion: parameters.ssl_max_protocol_version as SecureVersion | undefined,
  }
  if (sslmode !== 'verify-full')
    return { ...options, rejectUnauthorized: ca !== undefined, checkServerIdentity: () => undefined }
  return { ...(ca ? options : { secureContext: trustingContext(options) }), rejectUnauthorized: true }
}

/** A file that the URL names must exist. */
function readTlsFile(named: string | undefined, defaultName: string): Buffer | undefined {
  if (named !== undefined) return readFileSync(named)
  // A user of a container may have no home directory.
  const path = attempt(() => join(homedir(), '.postgresql', defaultName))
  return path !== undefined && existsSync(path) ? readFileSync(path) : undefined
}

class AuthenticationRefusal extends Error {}

/**
 * Closes the connection before the driver answers a request that `channel_binding` or `require_auth` forbids.
 * @returns a function for the end of the log-in, which throws if the server has skipped a required method
 */
function guardAuthentication({ connection }: pg.Client, parameters: PostgresParameters, usesTls: boolean): () => void {
  const required = parameters.require_auth?.split(',')
  const refusalOf = (method: string, isBound: boolean): Error | undefined => {
    const offer = `the server offers the authentication method ${method}`
    if (parameters.channel_binding === 'require' && !isBound)
      return new AuthenticationRefusal(`channel_binding=require, but ${offer} without channel binding`)
    const isAllowed = required?.[0]!.startsWith('!') ? !required.includes(`!${method}`) : required?.includes(method)
    return isAllowed === false ? new AuthenticationRefusal(`${offer}, which require_auth does not allow`) : undefined
  }
  let isAuthenticated = false
  const requested = (method: string, isBound = false): void => {
    const refusal = refusalOf(method, isBound)
    if (refusal) connection.stream.destroy(refusal)
    isAuthenticated = !refusal && method !== 'scram-sha-256'
  }
  connection.on('authenticationCleartextPassword', () => requested('password'))
  connection.on('authenticationMD5Password', () => requested('md5'))
  connection.on('authenticationSASL', ({ mechanisms }: { mechanisms: string[] }) =>
    requested('scram-sha-256', usesTls && mechanisms.includes('SCRAM-SHA-256-PLUS')),
  )
  // The driver fails if the proof of the server in this message is wrong.
  connection.on('authenticationSASLFinal', () => (isAuthenticated = true))
  return () => {
    const refusal = isAuthenticated ? undefined : refusalOf('none', false)
    if (refusal) throw refusal
  }
}
