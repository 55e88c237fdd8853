import { existsSync } from 'node:fs'
import { expect, test } from 'vitest'
import { format } from '../../src/base/platform/files/store-format.ts'
import { outcomeOf, reasonOf } from '../../src/fleet/commands/outcomes.ts'
import { type RecipientReason, recipientReasons } from '../../src/fleet/commands/states.ts'
import { IndexRecord } from '../../src/store/index/format.ts'
import { RecordType } from '../../src/store/records/records.ts'
import { tableNumbers } from '../../src/store/tables/names.ts'
import { goldenPart, readExpected, saveExpected } from './golden/parts.ts'

// An older version of the same format would take an unknown table or record for damage.

// A reason that is derived from a mark has no letter of its own.
const reasons = (Object.keys(recipientReasons) as RecipientReason[]).filter(
  (reason) => reasonOf(outcomeOf('waiting', 0, reason)) === reason,
)
const commandReasons = Object.fromEntries(reasons.map((reason) => [reason, outcomeOf('waiting', 0, reason)]))
const numbers = { tables: tableNumbers, logRecords: RecordType, indexRecords: IndexRecord, commandReasons }

goldenPart('expected', (to) => saveExpected(to, 'numbers', numbers))

test('the tables, the types of records and the reasons of commands change only with the store format', () => {
  const hasGolden = existsSync(new URL(`golden/expected-${format}`, import.meta.url))
  expect(hasGolden, `format ${format} has no golden stores; run "npm run golden"`).toBe(true)
  const remedy =
    `if no release has written format ${format}, delete test/store/golden/*-${format}; ` +
    'otherwise raise the format in src/base/platform/files/store-format.ts. Then run "npm run golden"'
  expect(numbers, remedy).toEqual(readExpected(format, 'numbers'))
})
