import { schemeFault } from '../../clients/access/login/emqx-scheme.ts'
import type { SqlQuery, SqlSettings } from '../../clients/access/login/sql-database.ts'
import { parseMysqlUrl } from '../../base/platform/mysql/url.ts'
import type { SqlDialect } from '../../base/platform/sql/connection.ts'
import { parametersOf } from '../../base/platform/sql/parameters.ts'
import type { FileAuth } from './auth-schema.ts'
import { splitPassword } from './replica.ts'
import type { SecretReader } from './auth.ts'
import type { KeyPath } from './problem.ts'

/** Checks `auth.sql`. @returns undefined if the URL is wrong */
export function sqlOf(sql: NonNullable<FileAuth['sql']>, reader: SecretReader): SqlSettings | undefined {
  const { passwordFile, rulesQuery, goAuth, hash } = sql
  const address = addressOf(sql.url)
  if (typeof address === 'string') return void reader.wrong(['sql', 'url'], address)
  const { dialect, url, password } = address
  const readPassword = passwordFile === undefined ? () => password : () => reader.password(passwordFile)
  try {
    readPassword()
  } catch (error) {
    reader.wrong(['sql', 'passwordFile'], (error as Error).message)
  }
  if (rulesQuery !== undefined && goAuth) reader.wrong(['sql', 'goAuth'], 'cannot be combined with rulesQuery')
  const hashFault = hash && schemeFault(hash, (setting) => setting)
  if (hashFault !== undefined) reader.wrong(['sql', 'hash'], hashFault)
  const queryOf = (path: KeyPath, text: string, second: string | undefined): SqlQuery => {
    const parameters = parametersOf(dialect, text)
    const fault = parametersFault(dialect, parameters, second)
    if (fault !== undefined) reader.wrong(['sql', ...path], fault)
    return { text, parameters: parameters.length }
  }
  const optional = (path: KeyPath, text: string | undefined, second?: string): SqlQuery | undefined =>
    text === undefined ? undefined : queryOf(path, text, second)
  return {
    dialect,
    url,
    readPassword,
    query: queryOf(['query'], sql.query, 'the client ID'),
    hash,
    ...(reader.hasTenants && { needsTenant: true }),
    rulesQuery: optional(['rulesQuery'], rulesQuery, 'the client ID'),
    goAuth: goAuth && {
      aclQuery: optional(['goAuth', 'aclQuery'], goAuth.aclQuery, 'the access number'),
      superuserQuery: optional(['goAuth', 'superuserQuery'], goAuth.superuserQuery),
    },
  }
}

function addressOf(text: string): { dialect: SqlDialect; url: string; password: string | undefined } | string {
  if (/^\s*postgres(ql)?:/i.test(text)) {
    const split = splitPassword(text)
    return typeof split === 'string' ? split : { dialect: 'postgres', ...split }
  }
  if (!/^\s*(mysql|mariadb):/i.test(text)) return 'must begin with postgres://, mysql:// or mariadb://'
  const parsed = parseMysqlUrl(text)
  return typeof parsed === 'string' ? parsed : { dialect: 'mysql', url: parsed.shown, password: parsed.password }
}

/** @param second the meaning of parameter 2; undefined: there is none */
function parametersFault(dialect: SqlDialect, used: readonly number[], second: string | undefined): string | undefined {
  const isPostgres = dialect === 'postgres'
  // Without the name, any name would get the same row.
  if (used[0] !== 1) return `must have ${isPostgres ? '$1' : '?'} in place of the user name, without quotes around it`
  if (used.at(-1)! <= (second === undefined ? 1 : 2)) return undefined
  const first = `${isPostgres ? '$1' : 'the first ?'} is the user name`
  const rest = second === undefined ? 'there is no other' : `${isPostgres ? '$2' : 'the second'} is ${second}`
  return `has too many parameters: ${first}, and ${rest}`
}
