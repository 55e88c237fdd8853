import { expect, test } from 'vitest'
import { deviceTest, SkippedValues } from '../../../src/admin/devices/selection.ts'
import type { Device } from '../../../src/fleet/devices/device.ts'

test.each([
  [
    'a<v1.10',
    ['1.9', '1.2.3', 'v1.9.9', '1', '1.10.0-rc1', '1.9.0(tasmota)'],
    ['1.10', '1.10.0+7', '1.11', '2', 'old', undefined],
  ],
  ['a >= v1.9', ['1.9.0', '1.10', '14.2.0(release-tasmota)'], ['1.8.20', '1.9-beta']],
  ['a>2.0-rc2', ['2.0-rc10', '2.0'], ['2.0-rc2', '2.0-beta']],
  ['a<=20', ['9', '20.0', '-30', '1e-7', '19.9.1'], ['100', '20.01', '1e21', '']],
  ['a<+3.25', ['3.2', '3.125', '-4'], ['3.3', '3.25', '3.1.0']],
  ['a>-70,a<-9.5', ['-69.9', '-10'], ['-70', '-9.25', '0']],
  ['a<+3.25', ['3,2', '0,125', '-4,5'], ['3,3', '3,25', '1234,567']],
  ['a>=3\\,2', ['3,2', '3.25', '4'], ['3,19', '3.125', 'v4']],
  ['a=x<1', ['x<1'], ['0']],
])('%s', (where, matching, others) => {
  const matches = deviceTest({ where }, 0)
  const found = [...matching, ...others].filter((value) => matches({ attribute: (_) => value } as Device))
  expect(found).toEqual(matching)
})

test.each([
  ['a<5', '1,200', true],
  ['a>5', '1,200', true],
  ['a>5', '1.234,5', true],
  ['a<+5', '3,2 V', true],
  ['a<v1.10', '1,9', true],
  ['a<1', '3,2', false],
  ['a<1', 'unknown', false],
])('%s does not select %s, and says that it has skipped it: %s', (where, value, isSaid) => {
  const skipped = new SkippedValues()
  expect(deviceTest({ where }, 0, skipped)({ attribute: (_) => value } as Device)).toBe(false)
  expect(skipped.sentences).toEqual(isSaid ? [expect.stringContaining(`"a=${value}" are skipped`)] : [])
})

test.each(['a<1\\,200', 'a<', 'a<1.*', 'a<>1', 'a<==1', '<1', 'a>1 and a<3', 'a>1 and a<=3'])(
  '%s is refused',
  (where) => {
    expect(() => deviceTest({ where }, 0)).toThrow(/^where: /)
  },
)

test.each([
  ['battery>=3.5', 'battery>=+3.5', 'battery>=v3.5'],
  ['site=a,firmware < 1.10', 'firmware<+1.10', 'firmware<v1.10'],
  ['a>2.0', 'a>+2.0', 'a>v2.0'],
  ['a<=1.5e3', 'a<=+1.5e3', 'a<=v1.5e3'],
])('%s is rejected as ambiguous, and both suggestions are accepted', (where, decimal, version) => {
  expect(() => deviceTest({ where }, 0)).toThrow(`write ${decimal} to compare decimal numbers, or ${version} to`)
  for (const suggestion of [decimal, version]) expect(() => deviceTest({ where: suggestion }, 0)).not.toThrow()
})

test.each(['a>b', '<a', 'volts<3 V'])('an attribute may have the name %s', (name) => {
  const device = { attribute: (asked) => (asked === name ? 'yes' : undefined) } as Device
  expect([`${name}=yes`, `${name}!=yes`].map((where) => deviceTest({ where }, 0)(device))).toEqual([true, false])
})
