import pg from 'pg'
import { expect, test } from 'vitest'
import { failureOf } from '../../../src/outputs/postgres/failures.ts'

test.each([
  ['a trigger', '57000', 'PL/pgSQL function check() line 3 at RAISE', false],
  ['a row', '42501', 'COPY readings, line 1', false],
  ['a value', '22P02', undefined, false],
  ['the table', '42P01', undefined, true],
])('the scope read gets the text of an error in %s only if it cannot quote a payload', (_, code, where, isShown) => {
  const { why, summary = why } = failureOf(Object.assign(new pg.DatabaseError('its text', 0, 'error'), { code, where }))
  expect([why.includes('its text'), summary.includes('its text'), summary.includes(code)]).toEqual([
    true,
    isShown,
    true,
  ])
})
