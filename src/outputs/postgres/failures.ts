// What an error means for an output (PostgreSQL manual, "PostgreSQL Error Codes").

import pg from 'pg'
import { NoPrimaryError, SilentServerError } from '../../base/platform/postgres/primary.ts'
import type { Blocked, Retry } from '../sink.ts'

/** The database lacks something that only its administrator can add. */
export class TableSetupError extends Error {}

/** The user may not create a table. */
export class CreationDeniedError extends TableSetupError {
  /** With these, an administrator creates the table for the user. */
  readonly statements: string

  constructor(reason: string, statements: string) {
    super(`${reason}. Run this as the schema owner: ${statements}`)
    this.statements = statements
  }
}

/** Missing schema, table, column or right. */
const setupCodes = /^(3F000|42P01|42703|42501)$/
/** With the time to connect, an output notices within 5 s that its table is ready. A wrong password is tried less often. */
const setupDelayMs = 4000
/** Leaves time for an attempt that was just too early, so that an output continues within 5 s after its database has returned. */
const absentDelayMs = 2000

/** Connection, transaction state (read-only), conflict, resources (disk full), shutdown, I/O, lock. They pass, whatever the row is. */
export const passingCodes = /^(08|25|40|53|57|58|72|55P03|55006)/
/** Data, constraint, check option of a view, limit (size of an index entry), exception in a trigger. */
const ofContent = /^(22|23|44|54|P0)/

export function isCausedByContent({ code = '' }: pg.DatabaseError): boolean {
  return ofContent.test(code)
}

/** A policy reports a row as a missing right. A type or a trigger may use any code, but gives a context. */
export function mayBeOfRow(error: unknown): error is pg.DatabaseError {
  if (!(error instanceof pg.DatabaseError) || passingCodes.test(error.code ?? '')) return false
  return isCausedByContent(error) || error.where !== undefined || error.routine === 'ExecWithCheckOptions'
}

/**
 * Unlike COPY, INSERT gives no context to an error in a generated column, a check or an index. This adds an empty one, unless the
 * statement itself is refused: for its names, for a missing right, or by the kind of the table.
 */
export function throwWithContext(error: pg.DatabaseError): never {
  const { code = '', position, file } = error
  const isOfStatement = position !== undefined || file === 'rewriteHandler.c' || code === '42501' || code === '55000'
  if (!isOfStatement && !passingCodes.test(code)) error.where ??= ''
  throw error
}

/** Memory or lock table, temporary files, `transaction_timeout`, and the time limits of PgBouncer. */
const limitOfBatch = /^(53200|53400|25P04|08P01 (query|transaction)[ _]timeout)/

/** Whether fewer rows may be in time, or within another limit. @param isAlone there is one message, so only a slow trigger can be its fault */
export function isTooSlow(error: Error, isAlone: boolean): boolean {
  if (!(error instanceof pg.DatabaseError)) return !isAlone && error.message.includes('no response within')
  if (limitOfBatch.test(`${error.code} ${error.message}`)) return !isAlone
  return error.code === '57014' && (!isAlone || error.where?.includes('PL/pgSQL') === true)
}

/** The result for each error that no message has caused. */
export function failureOf(error: Error): Retry | Blocked {
  const reason = { why: reasonOf(error), summary: summaryOf(error) }
  const causes = causesOf(error)
  if (causes.some(isOfSetup)) return { type: 'blocked', ...reason, maxDelayMs: setupDelayMs }
  if (causes.some(needsOperator)) return { type: 'blocked', ...reason }
  const isAbsent = error instanceof NoPrimaryError && !causes.some(isOverloaded)
  return { type: 'retry', ...reason, isBroken: true, ...(isAbsent && { maxDelayMs: absentDelayMs }) }
}

/** Frequent attempts would add to the load of such a server. Class 53 is "insufficient resources". */
function isOverloaded(error: unknown): boolean {
  if (error instanceof pg.DatabaseError) return error.code?.startsWith('53') === true || isOverConnectionLimit(error)
  return error instanceof SilentServerError
}

function isOfSetup(error: unknown): boolean {
  return error instanceof pg.DatabaseError ? setupCodes.test(error.code ?? '') : error instanceof TableSetupError
}

/** The error and all errors behind it. A failed connection has one for each server. */
function causesOf(error: unknown): Error[] {
  if (error instanceof AggregateError) return error.errors.flatMap(causesOf)
  return error instanceof Error ? [error, ...causesOf(error.cause)] : []
}

/** An error with a context has occurred in a row, a parameter or a function such as a trigger, and may quote a value. */
export function summaryOf(error: Error): string | undefined {
  if (!(error instanceof pg.DatabaseError) || (error.where === undefined && !isCausedByContent(error))) return undefined
  return `the database rejected a row (SQLSTATE ${error.code})`
}

const connectionLimit = /^(53300|08P01 (no more connections allowed|client connections exceeded))/

/** The server, the database, the user or PgBouncer allows no further connection. */
export function isOverConnectionLimit(error: unknown): boolean {
  return causesOf(error).some(
    (one) => one instanceof pg.DatabaseError && connectionLimit.test(`${one.code} ${one.message}`),
  )
}

/** PgBouncer has one code for all its errors. */
const poolerRefusal =
  /^08P01 (\S+ authentication failed|no such (user|database)|unsupported startup|(SSL|TLS).* required|.*login rejected|.*not allowed)/

function needsOperator(error: NodeJS.ErrnoException): boolean {
  const { code = '', message } = error
  if (!(error instanceof pg.DatabaseError)) return /CERT|CRL|UNABLE_TO_/.test(code) || message.startsWith('SASL')
  return poolerRefusal.test(`${code} ${message}`) || !(passingCodes.test(code) || code.startsWith('XX'))
}

export function reasonOf(error: Error): string {
  if (!(error instanceof pg.DatabaseError)) return error.message
  // The message can quote a whole payload.
  const message = error.message.length > 300 ? `${error.message.slice(0, 300)}…` : error.message
  const column = /^COPY .*?, line \d+, (column [^:]+)/.exec(error.where ?? '')?.[1]
  return `${column ? `${column}: ` : ''}${message} (SQLSTATE ${error.code})`
}
