import { errorOf, MqttError, Reason } from '../../base/message/reason.ts'
import { fullStore } from '../../store/port.ts'
import { anonymous, type Quota } from '../../base/quotas/quotas.ts'
import { ReservedQuota } from '../../base/quotas/reserved-quota.ts'
import type { AttachRequest } from '../consumer.ts'
import { checkTenantLimit } from '../consumers/consumer-filters.ts'
import type { DestinationParts } from '../context.ts'
import type { HostedDestination } from '../hosted-destination.ts'

type Creation = Pick<AttachRequest, 'address' | 'client' | 'owner'>

/** How many queues and streams clients may create on this node. */
export class ClientLimits {
  /** Temporary queues use its reserve. */
  readonly counts: ReservedQuota
  /** The queues and streams that have moved here raise the limit by up to half, so that a takeover leaves room for new ones. */
  movedHere = 0
  readonly #parts: DestinationParts
  readonly #hosted: ReadonlyMap<string, HostedDestination>

  constructor(parts: DestinationParts, hosted: ReadonlyMap<string, HostedDestination>) {
    this.#parts = parts
    this.#hosted = hosted
    this.counts = new ReservedQuota(parts.sessions.quotas, 'limits.clientQueues', () => {
      const { clientQueues } = parts.limits
      return clientQueues + Math.min(this.movedHere, Math.floor(clientQueues / 2))
    })
  }

  get quota(): Quota {
    return this.counts.total
  }

  /** The limits of the tenant and of the node. @throws MqttError */
  check(request: Creation, temporary?: number): void {
    checkTenantLimit(this.#parts, this.#hosted, request)
    this.checkNode(request, temporary)
  }

  /** @param temporary for a temporary queue: how many its connection has @throws MqttError */
  checkNode({ owner = anonymous }: Creation, temporary?: number): void {
    const { limits, store } = this.#parts
    if (temporary === undefined && store.full) throw errorOf(fullStore(store), 'MQTT-3.9.3')
    const share = this.counts.refuse(owner, temporary !== undefined, 1, temporary)
    if (share === undefined) return
    const total = `clients may create at most ${limits.clientQueues} queues and streams (limits.clientQueues)`
    throw new MqttError(Reason.quotaExceeded, 'MQTT-3.9.3', this.quota.used < this.quota.limit ? share : total)
  }
}
