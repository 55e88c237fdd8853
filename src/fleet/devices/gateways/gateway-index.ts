import { addCount } from '../../../base/util/add-count.ts'
import { MultiMap } from '../../../base/util/multi-map.ts'
import type { DeviceOwner } from '../device.ts'
import { gatewayKey, kindOf, nameOf, userDeviceKey } from '../keys.ts'
import { gatewayIn } from '../lazy-row.ts'
import { decodeRow, type DeviceRow } from '../row.ts'

/** Less than the nine tenths of other totals, because the rows of all users give way when the list is that full. */
const sharePart = 0.75

/** What follows from the rows about gateways: their connections, their devices, and the memory that those of each user take. */
export class GatewayIndex {
  readonly #rows = new Map<string, DeviceRow>()
  readonly #deviceCounts = new Map<string, number>()
  /** The keys of gateways, by the `gatewayKey` of their last client id. */
  readonly #byClient = new MultiMap<string>()
  readonly #userBytes = new Map<string, number>()
  readonly #tenantBytes = new Map<string, number>()
  #reservedBytes = 0

  rowOf(key: string): DeviceRow | undefined {
    return this.#rows.get(key)
  }

  devicesOf(key: string): number {
    return this.#deviceCounts.get(key) ?? 0
  }

  /** The keys of the gateways that have had this client id first or last. */
  keysOf(owner: DeviceOwner, clientId: string): string[] {
    const key = gatewayKey(owner, clientId)
    return [...new Set([key, ...this.#byClient.get(key)])].filter((one) => this.#rows.has(one))
  }

  hasOwner(owner: DeviceOwner): boolean {
    return this.#userBytes.has(userDeviceKey(owner))
  }

  /** The users that have gateways or devices by topic. */
  *owners(): Iterable<DeviceOwner> {
    for (const key of this.#userBytes.keys()) yield nameOf(key)
  }

  /** The part of its share that a user has taken. A tenant has one share, which its users divide. */
  fillOf(owner: DeviceOwner, freeBytes: number): number {
    let free = freeBytes - this.#reservedBytes
    if (owner.tenant !== undefined) {
      const ofTenant = this.#tenantBytes.get(owner.tenant) ?? 0
      free = sharePart * (free + ofTenant) - ofTenant
    }
    const used = this.#userBytes.get(userDeviceKey(owner)) ?? 0
    return free <= 0 ? Infinity : used / (sharePart * (free + used))
  }

  /** Counts a device that has no row yet. @param bytes negative: releases them */
  reserve(owner: DeviceOwner, bytes: number): void {
    this.#reservedBytes += bytes
    this.#use(owner, bytes)
  }

  /** A row has changed. */
  replace(key: string, before: string | undefined, row: string | undefined, bytesBefore: number, bytes: number): void {
    const kind = kindOf(key)
    if (kind === 'gateway') return this.#replaceGateway(key, row, bytes - bytesBefore)
    if (kind !== 'device') return
    const from = gatewayIn(before)
    const to = gatewayIn(row)
    if (from === to && (to === '' || bytes === bytesBefore)) return
    const owner = nameOf(key)
    if (from !== '') addCount(this.#deviceCounts, gatewayKey(owner, from), -1)
    if (to !== '') addCount(this.#deviceCounts, gatewayKey(owner, to), 1)
    this.#use(owner, (to === '' ? 0 : bytes) - (from === '' ? 0 : bytesBefore))
  }

  #replaceGateway(key: string, text: string | undefined, addedBytes: number): void {
    const owner = nameOf(key)
    const before = this.#rows.get(key)?.connection
    const row = text === undefined ? undefined : decodeRow(text)
    this.#use(owner, addedBytes)
    if (before) this.#byClient.delete(gatewayKey(owner, before.client), key)
    if (!row?.connection) return void this.#rows.delete(key)
    this.#rows.set(key, row)
    this.#byClient.add(gatewayKey(owner, row.connection.client), key)
  }

  #use(owner: DeviceOwner, bytes: number): void {
    addCount(this.#userBytes, userDeviceKey(owner), bytes)
    if (owner.tenant !== undefined) addCount(this.#tenantBytes, owner.tenant, bytes)
  }
}
