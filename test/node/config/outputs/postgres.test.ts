import { expect, test } from 'vitest'
import { errorText, load } from '../given.ts'

const file = (keys: string, to = 'postgres://app:secret@a,b:2/iot'): string =>
  `outputs:\n  readings: { filter: a, to: '${to}', ${keys} }`

test.each(['', 'table: Plant.Readings', `table: '"a.b"."c d"'`, 'columns: { a: payload.a, b: 1 }, onConflict: skip'])(
  'an output with "%s" is accepted, and shown without its password',
  (keys) => {
    expect(load({ file: file(keys) }).outputs).toMatchObject([{ kind: 'postgres', to: 'postgres://app@a,b:2/iot' }])
  },
)

test.each([
  [file('table: a.b.c'), 'must be a name like'],
  [file(`table: ${'é'.repeat(32)}`), 'must be a name like'],
  [file('columns: {}'), 'outputs.readings.columns: {}: must define at least one column'],
  [file('columns: [a]'), 'outputs.readings.columns: must be a map'],
  [file(`columns: { ${'a'.repeat(64)}: topic }`), 'must be a name of up to 63 bytes'],
  [file('columns: { a: paylod }'), 'outputs.readings.columns.a: "paylod": is not a valid expression'],
  [file('onConflict: replace'), 'outputs.readings.onConflict: must be reject, skip, update'],
  [file('passwordFile: absent'), 'outputs.readings.passwordFile: cannot read'],
  [file('', 'postgres://app:secret@db/iot?sslmode=yes'), 'outputs.readings.to: has the parameter sslmode'],
  [file('', 'postgres://db/iot?password=secret'), 'use passwordFile'],
])('%s is refused', (text, message) => {
  expect(errorText({ file: text })).toContain(message)
  expect(errorText({ file: text })).not.toContain('secret')
})
