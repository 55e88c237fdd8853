import { liveContract } from '../../api/live.ts'
import type { Dashboard } from '../dashboard/dashboard.ts'
import { maxViewers } from '../dashboard/live-feed.ts'
import { AdminProblem } from '../problem.ts'
import { bind, type Route } from '../route.ts'

/** Figures of each second. */
export function liveRoutes({ feed, sampler, logIns }: Dashboard): readonly Route[] {
  return bind(liveContract, {
    feed: ({ exchange }) => {
      if (feed.isFull) throw new AdminProblem(503, 'too-many-viewers', `a node serves up to ${maxViewers} viewers`)
      const { cookie } = exchange!.caller
      exchange!.events = (stream) => feed.add(stream, () => !cookie || logIns.cookies.isValid(cookie))
      return 'retry: 2000\n\n'
    },
    sample: () => sampler.read(),
  })
}
