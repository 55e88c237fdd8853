import type { KafkaContext, KafkaService } from '../api.ts'
import { administrationHandlers } from './administration.ts'
import { Coordinator } from './coordinator.ts'
import { membershipHandlers } from './membership.ts'
import { offsetDeleteHandler } from './offset-delete.ts'
import { offsetHandlers } from './offsets.ts'
import { txnOffsetCommitHandler } from './transaction-offsets.ts'

export function groupService(context: KafkaContext): KafkaService {
  const coordinator = new Coordinator(context)
  context.transactions.participants.offsets = coordinator.pendingOffsets
  return {
    handlers: [
      ...membershipHandlers(coordinator),
      ...offsetHandlers(coordinator),
      txnOffsetCommitHandler(coordinator),
      offsetDeleteHandler(coordinator),
      ...administrationHandlers(coordinator),
    ],
    tick: (nowMs) => coordinator.tick(nowMs),
  }
}
