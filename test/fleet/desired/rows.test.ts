import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { noControl } from '../../../src/fleet/commands/rows.ts'
import { isValidRow, mergeRows, settingsRow, trialRow } from '../../../src/fleet/desired/rows.ts'

const small = fc.nat(3)
const setting = fc
  .tuple(fc.constantFrom({ id: 'm' }, { id: 'm', user: 'u' }), fc.constantFrom('a', 'b'), small, fc.boolean())
  .map(([to, name, change, isRemoved]) => ({ to, name, value: isRemoved ? null : `v${change}`, change: `${change}` }))

test.each([
  ['om', fc.array(setting).map(settingsRow)],
  ['p', fc.record({ revision: small, isPaused: fc.boolean() }).map((pause) => JSON.stringify(pause))],
  ['tx', fc.record({ state: fc.constantFrom('admitted', 'failed', 'succeeded'), atMs: small }).map(trialRow)],
  [
    'rx',
    fc
      .tuple(small, fc.boolean(), fc.boolean())
      .map(([revision, isPaused, hasEnded]) =>
        JSON.stringify({ to: {}, values: {}, size: 1, control: { ...noControl, revision, isPaused }, hasEnded }),
      ),
  ],
])('versions of the row %s merge to one valid text in any order', async (key, row) => {
  const merged = (...rows: string[]): string => rows.reduce((one, other) => mergeRows(one, other, key))
  await fc.assert(
    fc.property(row, row, row, (a, b, c) => {
      expect([merged(c, a, b, a), merged(a, merged(b, c))]).toEqual([merged(a, b, c), merged(a, b, c)])
      expect(isValidRow(key, merged(a, b))).toBe(true)
    }),
  )
})

test.each([
  ['om', '{'],
  ['om', '[{"to":{},"name":"a","value":1,"change":"x"}]'],
  ['rx', '{"to":{}}'],
  ['tx', '9000000000'],
  ['x', '[]'],
])('the row %s = %s of another node is ignored', (key, row) => {
  expect(isValidRow(key, row)).toBe(false)
})
