import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { explainOutput, refusingOutput } from '../../src/admin/outputs/why.ts'
import type { OutputStats } from '../../src/outputs/control.ts'
import { scriptedOutput, ScriptedSink } from '../admin/outputs/kit.ts'
import { batchOf, recordOf, sinkOf } from '../support/http-outputs.ts'

function known(name: string, filter: string, isFull: boolean, tenant?: string): Parameters<typeof explainOutput>[0] {
  const sink = new ScriptedSink()
  const stats = { state: 'running', isFull } as OutputStats
  return { output: scriptedOutput(sink, { name, tenant }), filters: [filter], stats, host: 'a', sink }
}

const clock = { now: () => 0, endOfTurn: setImmediate }

test('why names the full buffer of another output', async () => {
  const record = recordOf('1')
  const all = [known('a', '#', false), known('b', 'door', true), known('c', '#', true)]
  expect((await explainOutput(all[0]!, record, true, refusingOutput(all, record), clock)).text).toContain(
    'output c is full',
  )
})

test('why names the tenant', async () => {
  expect(
    (await explainOutput(known('a', '$tenant/north/#', false, 'north'), recordOf('1'), true, undefined, clock)).text,
  ).toBe('the output belongs to the tenant north, and the message to no tenant')
})

test.each([
  ['payload.unit', '{}', 'body: payload.unit reads a field'],
  ['text', Buffer.of(0xff), 'the payload is not UTF-8'],
])('the body %s has no value', async (body, payload, why) => {
  const sink = await sinkOf({ to: 'http://127.0.0.1/', body })
  expect(() => batchOf(sink, [recordOf(payload)])).toThrow(why)
})

test('the configuration reference has a text for each kind of value', () => {
  const page = readFileSync(new URL('../../docs/reference/configuration.md', import.meta.url), 'utf8')
  expect(page).not.toContain('undefined')
})
