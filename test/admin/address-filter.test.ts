import { describe, expect, test } from 'vitest'
import { addressTest } from '../../src/admin/sessions/session-filter.ts'

describe('a range has', () => {
  for (const [range, remote, expected] of [
    ['10.1.2.3', '10.1.2.3:1883', true],
    ['10.1.2.3', '10.1.2.33:1883', false],
    ['10.1.2.3', '::ffff:10.1.2.3:1883', true],
    ['10.0.0.0/8', '10.255.0.1:1', true],
    ['10.0.0.0/8', '11.0.0.1:1', false],
    ['192.168.64.0/18', '192.168.127.255:1', true],
    ['192.168.64.0/18', '192.168.128.0:1', false],
    ['0.0.0.0/0', '255.255.255.255:1', true],
    ['0.0.0.0/0', '::1:1', false],
    ['::ffff:10.0.0.0/104', '10.9.9.9:1', true],
    ['::1', '::1:1883', true],
    ['::/0', '2001:db8::5:1883', true],
    ['::/0', '10.0.0.1:1', false],
    ['2001:db8::/33', '2001:db8:7fff::1:1883', true],
    ['2001:db8::/33', '2001:db8:8000::1:1883', false],
    ['::/0', '::ffff:10.0.0.1:1', false],
    ['fe80::/10', 'fe80::1%eth0:1', true],
    ['fe80::/10', 'fe80::1%eth0.100:1', true],
    ['10.0.0.0/8', 'unknown:0', false],
    ['::/0', 'unknown:0', false],
  ] as const)
    test(`${range} ${expected ? '' : 'not '}${remote}`, () => {
      expect(addressTest(range)(remote)).toBe(expected)
    })
})

test.each(['', 'north', '10.0.0', '10.0.0.0/33', '10.0.0.0/', '10.0.0.0/8/8', '::1/129', '010.0.0.1'])(
  '"%s" is no range',
  (text) => expect(() => addressTest(text)).toThrow('address: must be an IP address'),
)
