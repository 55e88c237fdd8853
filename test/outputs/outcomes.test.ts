import { expect, test } from 'vitest'
import type { Clock } from '../../src/base/host.ts'
import { Draft } from '../../src/outputs/reader/draft.ts'
import { compileExpression } from '../../src/payloads/expressions/expression.ts'
import { RecentOutcomes } from '../../src/outputs/reader/outcomes.ts'
import { ScriptedSink } from '../admin/outputs/kit.ts'
import { recordOf } from './payload-record.ts'

/** The sink rejects the payload `bad`, and skips `nothing`. The target rejects `refused`. */
function output(when?: string) {
  let [nowMs, offset] = [0, 0]
  const ignore = (): void => {}
  const log = { debug: ignore, info: ignore, warn: ignore, error: ignore }
  const outcomes = new RecentOutcomes({ clock: { now: () => nowMs } as Clock, log })
  const context = { when: when === undefined ? undefined : compileExpression(when), log, outcomes }
  const give = (payloads: readonly string[], times: number, gapMs = 1): boolean[] =>
    Array.from({ length: times }, () => payloads)
      .flat()
      .map((payload) => {
        const draft = new Draft(new ScriptedSink().batch(), { stream: '', generation: 0, offset, atMs: 0 }, context)
        draft.add({ ...recordOf(payload), offset: offset++ }, false, (nowMs += gapMs))
        if (payload === 'refused') outcomes.answered(0, [{ why: 'status 400: refused', summary: 'status 400' }])
        else outcomes.answered(draft.count, [])
        return outcomes.degradation !== undefined
      })
  return { outcomes, give }
}

test.for<[when: string | undefined, payloads: string[], summary: RegExp | undefined]>([
  [undefined, ['bad'], /^most messages cannot be converted/],
  [undefined, ['refused', 'refused', '1'], /^the target rejects most messages.*: status 400$/],
  [undefined, ['bad', 'bad', 'refused', '1'], /^most messages cannot be converted/],
  [undefined, ['nothing'], /^most messages are skipped: they produce nothing to send$/],
  [undefined, ['1', 'bad'], undefined],
  [undefined, ['1', '2', 'refused'], undefined],
  ['payload.t > 100', ['{"t":1}'], undefined],
  ['has(payload.alarm)', ['{"t":1}'], undefined],
  ['payload.t > 100', ['{}', '{}', '{}', '{"t":1}'], undefined],
  ['payload.t > 100', ['{"t":1}', '{"t":1}', 'secret'], undefined],
  ['payload.t > 100', ['secret'], /skipped: payload.t > 100 fails, and the payload is not a JSON object$/],
  ['payload.t > 100', ['{"t":"secret"}'], /dead letters: payload.t > 100 fails$/],
  ['payload.secert > 0', ['{"secret":1}'], /no message has: payload.secert$/],
  ["text != '0'", ['0', '0', '0', '0', 'bad'], /^most messages cannot be converted/],
])('when %s, with %j: %s', ([when, payloads, summary]) => {
  const { outcomes, give } = output(when)
  const states = give(payloads, 100)
  expect(new Set(states.slice(30))).toEqual(new Set([summary !== undefined]))
  if (summary !== undefined) expect(outcomes.degradation!.summary).toMatch(summary)
  expect(outcomes.degradation?.summary ?? '').not.toMatch(/secret|refused/)
})

test('one or two bad messages leave an output running, and a long good history does not hide a fault', () => {
  const { give } = output()
  expect(give(['bad'], 3)).toEqual([false, false, true])
  expect(give(['1'], 2000).at(-1)).toBe(false)
  expect(give(['refused'], 100).at(-1)).toBe(true)
  expect(give(['1'], 100).at(-1)).toBe(false)
})

test('with rare messages, the state follows after a few', () => {
  const { give } = output()
  give(['1'], 200)
  expect(give(['bad'], 6, 600_000).at(-1)).toBe(true)
  expect(give(['1'], 4, 600_000).at(-1)).toBe(false)
})

test('skips for a missing field are no fault once a message has it', () => {
  const { give } = output('payload.t > 100')
  expect(give(['{}'], 50).indexOf(true)).toBe(9)
  expect(give(['{"t":1}', '{}', '{}', '{}'], 5)).not.toContain(true)
})

test('messages that are read again after a failure count once', () => {
  const { outcomes } = output()
  for (let attempt = 0; attempt < 5; attempt++) {
    const record = recordOf('bad')
    outcomes.examine(record)
    outcomes.judged(record, 'rejected', 'bad')
  }
  expect(outcomes.degradation).toBeUndefined()
})
