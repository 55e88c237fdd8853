// What the log-in needs of PostgreSQL and MySQL: queries with parameters.

export type SqlDialect = 'postgres' | 'mysql'

export interface SqlAccess {
  readonly dialect: SqlDialect
  /** Without the password, so it can be shown. */
  readonly url: string
  /** Called for each new connection. @throws if a file with the password cannot be read */
  readonly readPassword: () => string | undefined
}

export type SqlValue = string | number

export interface SqlResult {
  readonly columns: readonly string[]
  readonly rows: readonly (readonly unknown[])[]
}

/** Runs its queries one after another. */
export interface SqlConnection {
  /** How many queries may be sent before the first is answered. Default: 1. */
  readonly pipelineDepth?: number
  /** Rejects with QueryError if the connection can be used further. */
  query(text: string, values: readonly SqlValue[]): Promise<SqlResult>
}

/** @param signal closes the connection, also while it is being opened @param ended called if the server closes it */
export type SqlConnect = (access: SqlAccess, signal: AbortSignal, ended: () => void) => Promise<SqlConnection>

/** The time for opening a connection, and for a query. Clients wait 10 s for their CONNACK by default. */
export const sqlTimeoutMs = 4000

/** A server does not notice that the client of a blocked query has left, so it gets a time limit too. */
export const serverTimeoutMs = sqlTimeoutMs + 1000

/** The server has greeted, but the handshake was not finished. MySQL blocks a host after 100 of these in a row. */
export class HandshakeError extends Error {
  override readonly name = 'HandshakeError'
}

/** The database works, but has refused a query. */
export class QueryError extends Error {
  override readonly name: string = 'QueryError'
}

/** A parameter does not fit the type or the character set of its column, such as a name for a column of UUIDs. */
export class ParameterError extends QueryError {
  override readonly name = 'ParameterError'

  constructor() {
    super('the user name or the client ID does not fit the column type')
  }
}
