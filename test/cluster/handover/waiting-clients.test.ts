import { expect, test } from 'vitest'
import { progressTimeoutMs, refusedTimeout } from '../../../src/cluster/handover/context.ts'
import { WaitingClients } from '../../../src/cluster/handover/waiting-clients.ts'
import { SeededRandom } from '../../support/random.ts'

test.each([1, 2, 3])(
  'the queue behaves like an array, and refuses expired clients once when it stands still: seed %i',
  (seed) => {
    const random = new SeededRandom(seed)
    const waiting = new WaitingClients()
    const [refused, expired] = [[] as string[], [] as string[]]
    let model: { clientId: string; deadlineMs: number }[] = []
    let dequeuedMs = -Infinity
    for (let nowMs = 0; nowMs < 6_000_000; nowMs += 2000) {
      const clientId = String(random.below(40))
      const action = random.below(10)
      if (action < 5) {
        waiting.delete(clientId)
        model = model.filter((other) => other.clientId !== clientId)
      }
      if (action < 4) {
        const deadlineMs = nowMs + random.below(60_000)
        const decide = (decision: unknown) => void (decision === refusedTimeout && refused.push(clientId))
        waiting.enqueue({
          request: { client: { state: 'new' }, clientId, clean: false, connectNumber: nowMs, claimant: undefined },
          decide,
          deadlineMs,
        })
        model.push({ clientId, deadlineMs })
      } else if (action === 5) {
        waiting.expire(nowMs)
        if (nowMs - dequeuedMs < progressTimeoutMs) continue
        expired.push(...model.filter(({ deadlineMs }) => deadlineMs <= nowMs).map((client) => client.clientId))
        model = model.filter(({ deadlineMs }) => deadlineMs > nowMs)
      } else if (action > 6) {
        if (model.length > 0) dequeuedMs = nowMs
        expect(waiting.dequeue(nowMs)?.request.clientId).toBe(model.shift()?.clientId)
      }
    }
    expect(expired.length).toBeGreaterThan(10)
    expect(refused).toEqual(expired)
  },
)
