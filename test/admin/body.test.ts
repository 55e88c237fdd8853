import { expect, test } from 'vitest'
import { parseBody } from '../../src/admin/http/body.ts'
import { checkedBy } from '../../src/admin/http/problem.ts'
import { requestedTime } from '../../src/admin/api/fields.ts'
import { queuedMessage } from '../../src/admin/api/queue.ts'
import { operatedNode } from './operated.ts'

const parse = (text: string): unknown => parseBody(Buffer.from(text))

test('limits the levels, values and keys of a body, and does not count those in texts', () => {
  expect(() => parse('['.repeat(33))).toThrow('more than 32 levels')
  expect(() => parse(`[${'0,'.repeat(1_000_000)}0]`)).toThrow('exceeds 1000000 values')
  expect(() => parse(`{${'"":0,'.repeat(50_001)}}`)).toThrow('exceeds 50000 keys')
  const body = { a: '\\', b: `"${'[{'.repeat(40)}`, c: Array.from({ length: 40 }, () => [{}]) }
  expect(parse(JSON.stringify(body))).toEqual(body)
})

test.each([1, -1, 1.5, 1e300, 2 ** 40, 'a', null, {}, [], [1, 2], ['a'], ['a', 'b', 'c']].map((one) => [one]))(
  'the check of a list ends at its first invalid element: %j',
  (element) => {
    let reads = 0
    const list = new Proxy(new Array<unknown>(100).fill(element), {
      get: (all, key) => (key !== 'length' && reads++, Reflect.get(all, key) as unknown),
    })
    const fields = [{ properties: { userProperties: list } }, ...(element === 1 ? [] : [{ subscriptionIds: list }])]
    for (const field of fields)
      expect(() => checkedBy(queuedMessage, { topic: 'a', payload: '', ...field })).toThrow(/^[\w.]+\.0\b/)
    expect(reads).toBeLessThan(10)
  },
)

test('each route refuses invalid bodies with a short answer', async () => {
  const { ask, operations, command } = await operatedNode()
  const deep = '['.repeat(20_000) + ']'.repeat(20_000)
  const keys = Object.fromEntries(Array.from({ length: 5000 }, (_, i) => [`k${i}`, 0]))
  for (const { method, path, body } of operations) {
    const fields = Object.keys(body?.properties ?? {}).map((name) => `{"${name}":${deep}}`)
    for (const text of [
      'x',
      '{"',
      deep,
      ...fields.slice(0, 1),
      ...(body ? ['null', '[]', JSON.stringify(keys)] : []),
    ]) {
      const { status, text: answer } = await ask(method, path.replace(/\{\w+\}/, '1'), text)
      expect([status, answer.length < 3000], `${method} ${path} ${text.slice(0, 20)}`).toEqual([400, true])
    }
  }
  expect(command.err.text).not.toContain('"level":"error"')
})

// V8 stops optimizing regular expressions in a process that has compiled many. Then each digit takes stack.
test('the length of a time is checked before its pattern', () => {
  const { error } = requestedTime.safeParse(`2030-01-01T00:00:00.${'0'.repeat(200)}`)
  expect(error?.issues.map(({ code }) => code)).toEqual(['too_big'])
})

// With quadratic time, these would take hours.
test.each([
  ['padding inside base64', { encoding: 'base64', payload: `${'='.repeat(4_000_000)}a` }],
  ['correlation data', { properties: { correlationData: 'a'.repeat(8_000_001) } }],
  ['a time', { expiresAt: `2030-01-01T00:00:00.${'0'.repeat(8_000_000)}` }],
  ['user properties', { properties: { userProperties: new Array(100_000).fill(['', '']) } }],
])('refuses a message with too much of: %s', async (_, fields) => {
  const { ask } = await operatedNode()
  expect((await ask('PUT', '/v1/retained/message?topic=a', { payload: '', ...fields })).status).toBe(400)
})
