import { expect, test } from 'vitest'
import { samplesOf } from '../../../src/cli/support/admin/samples.ts'

test('reads the samples of Prometheus', () => {
  expect(samplesOf('# HELP a b\na 1\nb{x="c\\"d"} 2.5e3\n')).toEqual([
    { name: 'a', labels: {}, value: 1 },
    { name: 'b', labels: { x: 'c"d' }, value: 2500 },
  ])
})
