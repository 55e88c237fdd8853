import { z } from 'zod'
import type { Dashboard } from '../dashboard/dashboard.ts'
import { maxViewers } from '../dashboard/live-feed.ts'
import { liveSample } from '../dashboard/live-sample.ts'
import { AdminProblem } from '../problem.ts'
import { route, type Route } from '../route.ts'

/** Figures of each second. */
export function liveRoutes({ feed, sampler, logIns }: Dashboard): readonly Route[] {
  return [
    route({
      method: 'GET',
      path: '/v1/live',
      summary: 'Server-sent events, one per second: as /v1/live/sample, with `at`, and `messagesOut` for each link',
      scope: 'read',
      direct: true,
      type: 'text/event-stream',
      answer: z.string(),
      handle: ({ exchange }) => {
        if (feed.isFull) throw new AdminProblem(503, 'too-many-viewers', `a node serves up to ${maxViewers} viewers`)
        const { cookie } = exchange!.caller
        exchange!.events = (stream) => feed.add(stream, () => !cookie || logIns.cookies.isValid(cookie))
        return 'retry: 2000\n\n'
      },
    }),
    route({
      method: 'GET',
      path: '/v1/live/sample',
      summary: 'The status of each node, with its rates, commits, event loop and links since the previous sample',
      scope: 'read',
      nodes: 'all',
      answer: liveSample,
      handle: () => sampler.read(),
    }),
  ]
}
