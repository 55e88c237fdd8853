import { bytesText } from '../../base/util/quantities.ts'
import type { Shortage } from '../../cluster/failover/takeover-room.ts'
import type { AlarmCause } from './alarm.ts'
import { Lasting } from './recent.ts'

/** A node that has just started, or has just run a stand-in, has less to spare for some time. */
const lastingMs = 30_000

const nouns = { memory: 'memory', disk: 'disk space' } as const
const remedies = {
  memory:
    'give the nodes more memory, with a higher memory.limitBytes and --max-old-space-size where these are set, or spread the clients over more nodes',
  disk: 'enlarge the volumes of the data directories, or keep fewer messages in queues and streams',
} as const

/** Warns before a failure that no other node could take this one over. */
export class TakeoverRoomAlarm {
  readonly #shortage: () => Shortage | undefined
  readonly #lasting = new Lasting(lastingMs)

  constructor(shortage: () => Shortage | undefined) {
    this.#shortage = shortage
  }

  *problems(nowMs: number): Generator<AlarmCause> {
    const shortage = this.#shortage()
    const short = (['memory', 'disk'] as const).filter((resource) => shortage && shortage.missing[resource] > 0)
    const lasting = this.#lasting.of(short, nowMs)
    if (shortage === undefined) return
    const { node, needed, missing } = shortage
    for (const resource of short)
      if (lasting.has(resource))
        yield {
          alarm: 'no-failover',
          reason: resource,
          text: `if this node fails, no other node can take over its data: that needs about ${bytesText(needed[resource])} of ${nouns[resource]}, and node ${node} is short by ${bytesText(missing[resource])}`,
          remedy: remedies[resource],
        }
  }
}
