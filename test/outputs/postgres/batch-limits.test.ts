import pg from 'pg'
import { expect, test } from 'vitest'
import { isTooSlow } from '../../../src/outputs/postgres/failures.ts'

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
