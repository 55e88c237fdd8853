import { expect, test } from 'vitest'
import { filterAdvice } from '../../src/cli/support/client/decoding.ts'

test.each([
  [['site/spBv1.0/g/+/e/d'], true],
  [['site/spBv1.0/g/DDATA/#', 'site/spBv1.0/g/DBIRTH/#'], true],
  [['site/spBv1.0/g/+/e', 'site/spBv1.0/g/+/e/d'], true],
  [['site/spBv1.0/g/+/e', 'site/spBv1.0/g/+/e/+'], false],
  [['#'], false],
])('the filters %j leave out messages of the edge node: %s', (filters, isNarrow) => {
  expect(filterAdvice('site/spBv1.0/g/DDATA/e/d', filters).includes('site/spBv1.0/g/+/e/#')).toBe(isNarrow)
})
