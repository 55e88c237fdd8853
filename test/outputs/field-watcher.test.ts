import { expect, test } from 'vitest'
import { watchingFields } from '../../src/outputs/cel/field-watcher.ts'
import { compileExpression } from '../../src/outputs/expression.ts'
import { recordOf } from './payload-record.ts'

test.for<[string, string[]]>([
  ['payload.a.b', []],
  ['payload.x.y + payload.a.z', ['payload.x in payload', 'payload.a.z in payload.a']],
  ["payload['DS-1'].t > 1 || true", ["payload['DS-1'] in payload"]],
  ['levels[5]', ['levels[5] in levels']],
  ['payload.no.x', ['payload.no.x in payload.no']],
  ['payload.list.map(v, v.t)', ['v.t in v']],
  ['[has(payload.x.y), payload.?x.y.orValue(1), payload.?a.y.orValue(payload.z)]', ['payload.z in payload']],
])('%s misses %j', ([source, expected]) => {
  const missed: string[] = []
  const expression = compileExpression(source)
  const record = recordOf('{"a":{"b":1},"no":null,"list":[{}]}')
  watchingFields({ missed: ({ path, parent }) => missed.push(`${path} in ${parent}`) }, () =>
    expression.evaluate(record),
  )
  expression.evaluate(record)
  expect(missed).toEqual(expected)
})
