import type { Message } from '../base/message/message.ts'
import type { Delivery } from '../routing/delivery.ts'
import type { LocalSubscriber } from './local-subscriber.ts'
import type { PacketIds } from './packet-ids.ts'
import type { PropertyFilters } from './property-filters.ts'
import { SessionRights } from './session-rights.ts'

type DeliveryFilter = (message: Message, delivery: Delivery<LocalSubscriber>) => boolean

class RareValues {
  deliveryFilter: DeliveryFilter | undefined = undefined
  propertyFilters: PropertyFilters | undefined = undefined
  incomingIds: PacketIds | undefined = undefined
  authName: string | undefined = undefined
  refused = 0
  deadLetters = 0
  wasOverrun = false

  get areDefaults(): boolean {
    if (this.deliveryFilter || this.propertyFilters || this.incomingIds || this.authName !== undefined) return false
    return this.refused === 0 && this.deadLetters === 0 && !this.wasOverrun
  }
}

/** The fields of a `Session` that most sessions never set. Until one is set, they take one pointer together. */
export abstract class RareFields extends SessionRights {
  #values: RareValues | undefined = undefined

  /** False drops the message. Set after a handover, while the session may get a message from two nodes. */
  get deliveryFilter(): DeliveryFilter | undefined {
    return this.#values?.deliveryFilter
  }

  set deliveryFilter(filter: DeliveryFilter | undefined) {
    if (filter !== this.deliveryFilter) this.values().deliveryFilter = filter
  }

  get propertyFilters(): PropertyFilters | undefined {
    return this.#values?.propertyFilters
  }

  set propertyFilters(filters: PropertyFilters | undefined) {
    this.values().propertyFilters = filters
  }

  /** QoS 2 packet ids that the client has sent and not released. */
  protected get incomingIds(): PacketIds | undefined {
    return this.#values?.incomingIds
  }

  protected set incomingIds(ids: PacketIds | undefined) {
    if (ids !== this.incomingIds) this.values().incomingIds = ids
  }

  get authName(): string | undefined {
    return this.#values?.authName
  }

  set authName(name: string | undefined) {
    if (name !== this.authName) this.values().authName = name
  }

  /** The part of `Session.published` that was refused. */
  get refused(): number {
    return this.#values?.refused ?? 0
  }

  set refused(count: number) {
    this.values().refused = count
  }

  get deadLetters(): number {
    return this.#values?.deadLetters ?? 0
  }

  set deadLetters(count: number) {
    this.values().deadLetters = count
  }

  /** A connection broke while its window was grown, which may have been the cause. It is not stored. */
  get wasOverrun(): boolean {
    return this.#values?.wasOverrun ?? false
  }

  set wasOverrun(isSet: boolean) {
    if (isSet !== this.wasOverrun) this.values().wasOverrun = isSet
  }

  protected freeRareFields(): void {
    if (this.incomingIds?.size === 0) this.incomingIds = undefined
    if (this.#values?.areDefaults) this.#values = undefined
  }

  private values(): RareValues {
    return (this.#values ??= new RareValues())
  }
}
