import { asError } from '../../base/message/reason.ts'
import type { Topic } from '../../base/message/topic.ts'
import type { Client } from '../../clients/connections/client.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'

type SlowMatchParts = Pick<BrokerServices, 'tree' | 'pace' | 'clock'>

/**
 * Finds the recipients of a topic in steps, between which other clients are served. The publisher waits.
 * @param then called when the match is cached, perhaps at once; not if the connection was closed meanwhile
 */
export function whenMatched({ tree, pace, clock }: SlowMatchParts, from: Client, topic: Topic, then: () => void): void {
  const step = tree.matchInSteps(topic)
  const isComplete = (): boolean => {
    const sinceMs = clock.now()
    while (!step()) if (pace.mustWait(from, sinceMs, search)) return false
    // The connection must read the clock before its next packet.
    pace.steps = 0
    return true
  }
  const search = {
    release(): void {
      if (from.state === 'closed' || !isComplete()) return
      try {
        then()
      } catch (error) {
        from.fail(asError(error))
      }
      from.release()
    },
  }
  if (isComplete()) then()
  else from.hold()
}
