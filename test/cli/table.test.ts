import { expect, test } from 'vitest'
import { csvLine } from '../../src/admin/api/csv-text.ts'
import { table } from '../../src/cli/support/table.ts'

test('a narrow table cuts names, wraps sentences and keeps numbers', () => {
  const rows = [
    ['CLIENT', 'USER', 'ADVICE', 'BYTES'],
    ['sensor-in-the-north-hall-42', '-', 'connect it again and then wait', '1,000'],
    ['温度計温度計温度計温度計', '', 'none', '2'],
  ]
  expect(table(rows, { width: 41, hasHeads: true, right: new Set([3]) }).split('\n')).toEqual([
    'CLIENT            ADVICE            BYTES',
    'sensor-in-…ll-42  connect it again  1,000',
    '                  and then wait',
    '温度計温度…度計   none                  2',
    '',
  ])
})

test('columns that do not fit follow below', () => {
  const rows = [['a', '1111111111', '2222222222']]
  expect(table(rows, { width: 20 })).toBe('a  1111111111\n\na  2222222222\n')
  expect(table(rows)).toBe('a  1111111111  2222222222\n')
})

test('CSV', () => {
  expect(csvLine(['=2+5', ' +1', '-1+1', '@a', '\t1'])).toBe(`"'=2+5","' +1","'-1+1","'@a","'\t1"\r\n`)
  expect(csvLine([-1.5, 1000, '-', true, ''])).toBe('-1.5,1000,-,true,\r\n')
  expect(csvLine(['a,b', 'a"b', 'a\r\nb', 'a;=1', '\x1b'])).toBe('"a,b","a""b","a\r\nb","a;=1",\\u001b\r\n')
})

test('an ID that is wider than the terminal stays whole, and widens no other row', () => {
  const rows = [
    ['x'.repeat(30), '1'],
    ['a', '2'],
  ]
  expect(table(rows, { width: 20, whole: new Set([0]) })).toBe(`${'x'.repeat(30)}  1\n${'a'.padEnd(17)}  2\n`)
})
