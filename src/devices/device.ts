import type { Steps } from '../util/steps.ts'
import type { DeviceState } from './states.ts'

/** What identifies a device. */
export interface DeviceName {
  /** The client id; the user name if `devices.identifyBy` is `user`, or if the user has never connected. */
  readonly id: string
  readonly user: string | undefined
  readonly tenant: string | undefined
}

/** Times are Unix times in milliseconds. */
export interface DeviceDisconnect {
  readonly atMs: number
  /** Address and port of the client. */
  readonly remote: string
  readonly reason: string
}

export interface DeviceRefusal extends DeviceDisconnect {
  readonly remedy: string | undefined
}

/** A device as all nodes show it. Times are Unix times in milliseconds. */
export interface Device extends DeviceName {
  readonly state: DeviceState
  readonly groups: readonly string[]
  /** The client id of the last connection. */
  readonly client: string | undefined
  readonly isConnected: boolean
  /** The node of the last connection. Undefined without a cluster. */
  readonly node: string | undefined
  /** Address and port of the last connection. */
  readonly remote: string | undefined
  readonly firstConnectMs: number | undefined
  readonly lastConnectMs: number | undefined
  readonly lastMessageMs: number | undefined
  /** When its silence has reached the limit, also if the device is refused. Undefined: the limit is not reached. */
  readonly silentSinceMs: number | undefined
  /** False: its id was seen only once and briefly, as that of a command line tool. Such a device raises no alarm. */
  readonly isEstablished: boolean
  /** It has disconnected, and its id was that of a tool or a random one. */
  readonly hasLeftForGood?: boolean
  readonly lastDisconnect: DeviceDisconnect | undefined
  readonly lastRefusal: DeviceRefusal | undefined
  /** When the old password of its user ends. Undefined: none is valid, or the last log-in of the device has used the new one. */
  readonly oldPasswordUntil: string | undefined
  /** The attributes of the device, and those of its user for which the device has no value. */
  readonly attributes: ReadonlyMap<string, string>
  /** One of `attributes`, which is faster to read. */
  attribute(name: string): string | undefined
}

/** Undefined removes an attribute. */
export type AttributeChanges = ReadonlyMap<string, string | undefined>

/** Takes part in the scan of all devices, which each node repeats in the background at least once a minute. */
export interface DeviceObserver {
  visited(device: Device): void
  scanEnded(): void
}

/** The list of devices, as the admin API uses it. */
export interface DeviceList {
  /** Brings the list up to date with the clients of this node. Run it before reading. */
  refresh(): Steps<void>
  /**
   * Visits each device once, in no order, including the users that have never connected. The visitor may keep a device.
   * @param id devices with another id may be left out, which is much faster
   */
  visit(visitor: (device: Device) => void, id?: string): Steps<void>
  observe(observer: DeviceObserver): void
  /** @returns why the attributes are refused, beginning with the name of the attribute; undefined: they are set */
  setAttributes(device: DeviceName, changes: AttributeChanges): string | undefined
  /** As `setAttributes`, for all present and future devices of a user. An unchanged value causes no write. */
  setUserAttributes(user: string, tenant: string | undefined, changes: AttributeChanges): string | undefined
  /** The attributes that `setUserAttributes` has set. */
  userAttributes(user: string, tenant: string | undefined): ReadonlyMap<string, string>
  /** Forgets a device with its attributes. The device is listed again when it connects, or at once if it is connected. */
  remove(device: DeviceName): void
  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had a second for it. */
  whenConfirmed(then: () => void): void
}
