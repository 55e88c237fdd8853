// A connection for queries that only read, so a standby will do. Behind a pooler it keeps no state in the session, so the pooler
// can be in transaction mode.

import pg from 'pg'
import {
  ParameterError,
  QueryError,
  serverTimeoutMs,
  type SqlConnect,
  type SqlResult,
  sqlTimeoutMs,
  type SqlValue,
} from '../sql/connection.ts'
import { throwWithConnectGrant } from './grants.ts'
import { logIn } from './login.ts'
import { parsePostgresUrl } from './url.ts'

/** Queries that are sent in one write. A write costs the broker more than the rest of a query. */
const pipelineDepth = 16

/** Tries the hosts of the URL in their order. */
export const connect: SqlConnect = async ({ url, readPassword }, signal, ended) => {
  const { servers, parameters } = parsePostgresUrl(url, process.env)
  const password = readPassword()
  let current: pg.Client | undefined
  const close = (): void => {
    void current?.end().catch(() => {})
    current?.connection.stream.destroy()
  }
  signal.addEventListener('abort', close)
  const reasons: string[] = []
  for (const [at, server] of servers.entries()) {
    signal.throwIfAborted()
    // A silent host must leave time for the next ones.
    const limitMs = at + 1 < servers.length ? sqlTimeoutMs / servers.length : undefined
    const watch = (client: pg.Client, connected: Promise<unknown>): Promise<unknown> => {
      current = client
      return settled(connected, signal, limitMs)
    }
    try {
      const isWanted = (): boolean => !signal.aborted
      const client = await logIn({ server, parameters, password, watch, isWanted, pipeline: true }).catch(
        (error: unknown) => throwWithConnectGrant(error, parameters.user, parameters.dbname),
      )
      const prepared = prepare(client, (parameters.target_session_attrs ?? 'any') !== 'any')
      await watch(client, prepared)
      client.on('error', ended).on('end', ended)
      const names = (await prepared).isDirect ? new Map<string, string>() : undefined
      // Not all poolers support pipelines.
      return { pipelineDepth: names ? pipelineDepth : 1, query: (text, values) => query(client, names, text, values) }
    } catch (error) {
      current?.connection.stream.destroy()
      const { message, code } = error as NodeJS.ErrnoException
      reasons.push(`${servers.length > 1 ? `${server.host}:${server.port}: ` : ''}${message || code}`)
    }
  }
  throw new Error(reasons.join('; '))
}

/** The driver leaves its promise open if the client is ended while it connects. */
function settled(work: Promise<unknown>, signal: AbortSignal, limitMs: number | undefined): Promise<unknown> {
  let timer: NodeJS.Timeout | undefined
  return new Promise((resolve, reject) => {
    const giveUp = (): void => reject(new Error('no response in time'))
    if (limitMs !== undefined) timer = setTimeout(giveUp, limitMs)
    signal.addEventListener('abort', giveUp)
    work.finally(() => signal.removeEventListener('abort', giveUp)).then(resolve, reject)
  }).finally(() => clearTimeout(timer))
}

async function prepare(client: pg.Client, needsPrimary: boolean): Promise<{ isDirect: boolean }> {
  const { rows } = await client.query<{ pid: number; standby: boolean }>(
    'select pg_backend_pid() as pid, pg_is_in_recovery() as standby',
  )
  if (needsPrimary && rows[0]!.standby) throw new Error('it is a standby')
  // A pooler announces a process id of its own.
  const isDirect = rows[0]!.pid === (client as { processID?: number }).processID
  if (isDirect) await client.query(`set statement_timeout = ${serverTimeoutMs}`)
  return { isDirect }
}

/** @param names of the prepared statements by their text. The server plans a statement without a name anew for each call. */
async function query(
  client: pg.Client,
  names: Map<string, string> | undefined,
  text: string,
  values: readonly SqlValue[],
): Promise<SqlResult> {
  const name = names?.get(text) ?? ''
  const { stream } = client.connection
  stream.cork()
  process.nextTick(() => stream.uncork())
  try {
    const { fields, rows } = await client.query<unknown[]>({ name, text, values: [...values], rowMode: 'array' })
    // Only a query that has worked gets a name: in a pipeline, those after a failed one would only report a missing statement.
    if (names?.has(text) === false) names.set(text, `godwit_${names.size}`)
    return { columns: fields.map(({ name }) => name), rows }
  } catch (error) {
    throw error instanceof pg.DatabaseError ? classified(error) : error
  }
}

/** By the class of the SQLSTATE (PostgreSQL manual, "Error Codes"). */
function classified(error: pg.DatabaseError): Error {
  const { code = '', where = '', message } = error
  // Connection exception, insufficient resources, operator intervention, system error.
  if (/^(08|53|57|58)/.test(code)) return error
  // The type of a column has changed since the statement was prepared, so a new connection is needed.
  if (error.routine === 'RevalidateCachedQuery') return error
  if (!code.startsWith('22')) return new QueryError(message)
  // The context names a parameter that cannot be converted. Other data exceptions quote a value, which may be a hash.
  return /^[^\n"]*\$\d/.test(where) ? new ParameterError() : new QueryError(message.replace(/["«»].*/s, '(a value)'))
}
