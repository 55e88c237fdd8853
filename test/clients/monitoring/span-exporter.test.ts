import { type ReadableSpan, TracerProvider } from '@opentelemetry/sdk-trace'
import { expect, test } from 'vitest'
import { maxWaitingSpans, SpanExporter } from '../../../src/clients/monitoring/tracing/exporter.ts'
import type { Log } from '../../../src/base/host.ts'

type Answer = Error | { status: number; retryAfterMs?: number; text?: string }

const span = new TracerProvider().getTracer('test').startSpan('publish') as unknown as ReadableSpan

/** An exporter whose collector gives `answers`, and then 200. */
function exporterWith(...answers: Answer[]) {
  let nowMs = 0
  let tick = (): void => {}
  const requests: [second: number, spans: number][] = []
  const warnings: object[] = []
  const exporter = new SpanExporter({
    collector: {
      send(body) {
        requests.push([nowMs / 1000, Buffer.from(body).toString().split('"spanId"').length - 1])
        const answer = answers.shift() ?? { status: 200 }
        if (answer instanceof Error) return Promise.reject(answer)
        return Promise.resolve({ ...answer, body: Buffer.from(answer.text ?? '') })
      },
    },
    clock: { now: () => nowMs, wall: () => nowMs, every: (_, run) => ((tick = run), () => {}), endOfTurn() {} },
    random: { below: () => 0, bytes: (count) => new Uint8Array(count) },
    log: { warn: (fields: object) => void warnings.push(fields) } as unknown as Log,
  })
  const add = (count: number): void => {
    for (let i = 0; i < count; i++) exporter.add(span)
  }
  const pass = async (seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      nowMs += 1000
      tick()
      await new Promise(setImmediate)
    }
  }
  return { exporter, add, pass, requests, warnings }
}

test.each([{ status: 429 }, { status: 502 }, { status: 503 }, { status: 504 }, new Error('refused')])(
  'spans are sent again after %o, with a back-off of at most 30 s',
  async (answer) => {
    const { add, pass, requests, warnings } = exporterWith(...Array<Answer>(7).fill(answer))
    add(2)
    await pass(130)
    expect(requests).toEqual([1, 2, 4, 8, 16, 32, 62, 92].map((second) => [second, 2]))
    expect(warnings).toHaveLength(1)
  },
)

test('Retry-After is obeyed, and spans beyond the limit are dropped and counted meanwhile', async () => {
  const { add, pass, requests, warnings } = exporterWith({ status: 429, retryAfterMs: 9000 })
  add(1)
  await pass(1)
  add(maxWaitingSpans + 4)
  await pass(20)
  expect(requests).toEqual([[1, 1], ...Array<number[]>(16).fill([10, 512])])
  expect(warnings).toEqual([{ reason: 'it responded with status 429' }, { dropped: 5 }])
})

test.each([400, 401, 500])('spans are not sent again after %d', async (status) => {
  const { exporter, add, pass, requests, warnings } = exporterWith({ status })
  add(2)
  await pass(5)
  await exporter.close()
  expect([requests, warnings]).toEqual([[[1, 2]], [{ reason: `it responded with status ${status}` }, { dropped: 2 }]])
})

test('a series of partial successes is logged once, and their spans are not sent again', async () => {
  const partial = { status: 200, text: '{"partialSuccess":{"rejectedSpans":"2","errorMessage":"quota"}}' }
  const { add, pass, requests, warnings } = exporterWith(partial, partial, { status: 200, text: 'null' }, partial)
  for (let i = 0; i < 4; i++) {
    add(3)
    await pass(2)
  }
  expect(requests).toHaveLength(4)
  expect(warnings).toEqual(Array(2).fill({ rejected: 2, reason: 'quota' }))
})

test('a stop tries once more, does not wait for Retry-After, and reports what is lost', async () => {
  const { exporter, add, pass, requests, warnings } = exporterWith(
    { status: 503, retryAfterMs: 60_000 },
    { status: 503 },
  )
  add(3)
  await pass(1)
  await exporter.close()
  expect([requests.length, warnings.at(-1)]).toEqual([2, { dropped: 3 }])
})
