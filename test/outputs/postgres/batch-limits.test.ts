import pg from 'pg'
import { expect, test } from 'vitest'
import { failureOf, isOverConnectionLimit, isTooSlow } from '../../../src/outputs/postgres/failures.ts'

test.each([
  ['53200', 'out of shared memory', true],
  ['53400', 'temporary file size exceeds temp_file_limit', true],
  ['25P04', 'terminating connection due to transaction timeout', true],
  ['08P01', 'query_timeout', true],
  ['08P01', 'query timeout', true],
  ['08P01', 'query_wait_timeout', false],
  ['53100', 'could not extend file', false],
])('whether %s (%s) halves a batch; it makes no single message a suspect', (code, text, halves) => {
  const error = Object.assign(new pg.DatabaseError(text, 0, 'error'), { code })
  expect([isTooSlow(error, false), isTooSlow(error, true)]).toEqual([halves, false])
})

test.each([
  ['SASL authentication failed', 'blocked'],
  ['no such database: iot', 'blocked'],
  ['no such user', 'blocked'],
  ['unsupported startup parameter: options', 'blocked'],
  ['SSL required', 'blocked'],
  ['transaction blocks not allowed in statement pooling mode', 'blocked'],
  ['no more connections allowed (max_client_conn)', 'retry'],
  ['client_login_timeout (server down)', 'retry'],
])('"%s" from PgBouncer means %s', (text, type) => {
  const cause = Object.assign(new pg.DatabaseError(text, 0, 'error'), { code: '08P01' })
  expect(failureOf(new Error('no server', { cause })).type).toBe(type)
})

test.each([
  ['53300', 'sorry, too many clients already', true],
  ['08P01', 'no more connections allowed (max_client_conn)', true],
  ['08P01', 'client connections exceeded (max_db_client_connections)', true],
  ['08P01', 'query_wait_timeout', false],
])('%s %s is a connection limit: %s', (code, text, isLimit) => {
  const cause = Object.assign(new pg.DatabaseError(text, 0, 'error'), { code })
  expect(isOverConnectionLimit(new Error('no connection', { cause }))).toBe(isLimit)
})
