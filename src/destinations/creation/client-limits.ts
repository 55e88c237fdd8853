import { errorOf, MqttError, Reason } from '../../message/reason.ts'
import { fullStore } from '../../store/port.ts'
import { anonymous, type Quota } from '../../store/quotas.ts'
import type { AttachRequest } from '../consumer.ts'
import { checkTenantLimit } from '../consumers/consumer-filters.ts'
import type { DestinationParts } from '../context.ts'
import type { HostedDestination } from '../hosted-destination.ts'

/** How many queues and streams clients may create on this node. */
export class ClientLimits {
  readonly quota: Quota
  readonly #parts: DestinationParts
  readonly #hosted: ReadonlyMap<string, HostedDestination>

  constructor(parts: DestinationParts, hosted: ReadonlyMap<string, HostedDestination>) {
    this.#parts = parts
    this.#hosted = hosted
    this.quota = parts.sessions.quotas.create('limits.clientQueues', () => parts.limits.clientQueues)
  }

  /** The limits of the tenant and of the node. @throws MqttError */
  check(request: Pick<AttachRequest, 'address' | 'client' | 'owner'>, needsDisk: boolean): void {
    checkTenantLimit(this.#parts, this.#hosted, request)
    this.checkNode(request.owner ?? anonymous, needsDisk)
  }

  /** @throws MqttError */
  checkNode(owner: string, needsDisk: boolean): void {
    const { limits, store } = this.#parts
    if (needsDisk && store.full) throw errorOf(fullStore(store), 'MQTT-3.9.3')
    const share = this.quota.refuse(owner)
    if (share === undefined) return
    const total = `clients may create ${limits.clientQueues} queues and streams (limits.clientQueues)`
    throw new MqttError(Reason.quotaExceeded, 'MQTT-3.9.3', this.quota.used < limits.clientQueues ? share : total)
  }
}
