import { expect, test } from 'vitest'
import { stageRows } from '../../../src/admin/web/commands/stage-rows.ts'

const none = { waiting: 0, sent: 0, delivered: 0, succeeded: 0, failed: 0, unconfirmed: 0, 'not-sent': 0 }

/** Stages of two devices, of which `begun` have one success each. */
function stagesOf(count: number, begun: number) {
  return Array.from({ length: count }, (_, at) => ({
    size: 2,
    statuses: at < begun ? { ...none, succeeded: 1, delivered: 1 } : { ...none, waiting: 2 },
  }))
}

test.each([
  [2, 0, '*Stage 1 0/2, Stage 2 0/2'],
  [3, 2, 'Stage 1 1/2, *Stage 2 1/2, Stage 3 0/2'],
  [30, 0, '*Latest stage 0/2, Later stages 0/58'],
  [30, 11, 'Earlier stages 10/20, *Latest stage 1/2, Later stages 0/38'],
  [30, 30, 'Earlier stages 29/58, *Latest stage 1/2'],
])('%i stages, of which %i have begun, are shown as: %s', (count, begun, expected) => {
  const texts = stageRows(stagesOf(count, begun)).map(
    ({ label, isLatest, statuses, size }) => `${isLatest ? '*' : ''}${label} ${statuses.succeeded}/${size}`,
  )
  expect(texts.join(', ')).toBe(expected)
})
