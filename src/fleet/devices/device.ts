import type { Steps } from '../../base/util/steps.ts'
import type { DeviceState } from './states.ts'

export interface DeviceOwner {
  readonly user: string | undefined
  readonly tenant: string | undefined
}

/** What identifies a device. */
export interface DeviceName extends DeviceOwner {
  /** The client id; the user name if its `naming` is `user` or `assumed`; a topic level if it is `topic`. */
  readonly id: string
}

/**
 * How the list knows a device.
 *
 *   id           by the client id that somebody has chosen
 *   user         by its user, because `devices.identifyBy` says so
 *   assumed      by its user, whose clients are nameless, or who has never connected
 *   connection   it is a nameless client that does not stand for its user, and is listed only while it is connected
 *   topic        by a level of the topics on which a gateway reports for it
 */
export type DeviceNaming = 'id' | 'user' | 'assumed' | 'connection' | 'topic'

/** An MQTT client, a bridge of this broker, or a client of another protocol. */
export type GatewayKind = 'mqtt' | 'bridge' | 'other'

/** The client that speaks for a device by topic. */
export interface DeviceGateway {
  /** The client id of its last connection. */
  readonly client: string
  readonly isConnected: boolean
  readonly kind: GatewayKind
  /** The number of devices that it speaks for. */
  readonly devices: number
}

/** The nameless clients of a user, or those without one, of which the list cannot tell who is missing. */
export interface ListGap extends DeviceOwner {
  /** The id of a device that has the same user. */
  readonly namedDevice: string | undefined
  readonly connected: number
  /** At least so many have been there recently. */
  readonly most: number
  /** One of them has recently had a subscription. */
  readonly hasSubscribers: boolean
  /** Fewer than `most` have been connected for `silentAfter`. */
  readonly isOverdue: boolean
  /** Has what is known of the missing ones: the user, its groups and its attributes. */
  readonly device: Device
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
  readonly naming: DeviceNaming
  /** Its client id is still to be seen: its user has never connected, or has only tried its password. */
  readonly mayHaveAnyId: boolean
  /** It is a nameless connection, and the name of its user means no other device. */
  readonly hasNameOfUser: boolean
  /** It is offline, and its user connects with other ids or none, as a device with a random id does. Costs some lookups. */
  readonly hasOtherIds: boolean
  readonly groups: readonly string[]
  /** Only for a device by topic. The fields about connections are then those of the gateway. */
  readonly gateway?: DeviceGateway
  /** Only for a device by topic: the filters for its reports. The first is one that it has used. */
  readonly topics?: readonly string[]
  /** The client id of the last connection, or of the last report for a device by topic. */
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
  readonly lastDisconnect: DeviceDisconnect | undefined
  readonly lastRefusal: DeviceRefusal | undefined
  /** When the old password of its user ends. Undefined: none is valid, or the last log-in of the device has used the new one. */
  readonly oldPasswordUntil: string | undefined
  /** The attributes of the device, and those of its user for which the device has no value. */
  readonly attributes: ReadonlyMap<string, string>
  /** One of `attributes`, which is faster to read. */
  attribute(name: string): string | undefined
}

export interface TimedDevice extends Device {
  /** Its silence does not reach the limit before this time. */
  readonly silenceDueMs: number
}

/** How many periods ago a device fell silent, as `Census` explains. Undefined: it does not count for outages. */
export type Period = number | 'reporting' | undefined

/** How a device is counted. */
export interface Standing extends Pick<Device, 'tenant' | 'groups' | 'state'> {
  readonly period: Period
}

/** Undefined removes an attribute. */
export type AttributeChanges = ReadonlyMap<string, string | undefined>

/** Takes part in the scan of all devices, which each node repeats in the background at least once a minute. */
export interface DeviceObserver {
  visited(device: Device): void
  /** Stands for the devices that the scan need not visit. */
  counted(standing: Standing, count: number): void
  foundGap?(gap: ListGap): void
  scanEnded(): void
}

/** The list of devices, as the admin API uses it. */
export interface DeviceList {
  /** The list may lack new devices, because its memory is used up. */
  readonly isFull: boolean
  /** Brings the list up to date with the clients of this node. Run it before reading. @param names as in `visit` */
  refresh(names?: readonly string[]): Steps<void>
  /** Fetches the recent connects and disconnects of the other nodes. @param then gets the nodes that have not answered */
  fetchConnections(then: (silentNodes: readonly string[]) => void): void
  /**
   * Visits each device once, in no order, including the users that have never connected. The visitor may keep a device.
   * @param names devices that have none of them as id or user may be left out, and then cost no time
   */
  visit(visitor: (device: Device) => void, names?: readonly string[], visitGap?: (gap: ListGap) => void): Steps<void>
  /** The fault that has ended the last connections of a device, unless it has recovered. */
  problemOf(device: DeviceName): DeviceRefusal | undefined
  observe(observer: DeviceObserver): void
  /** @returns why the attributes are refused, beginning with the name of the attribute; undefined: they are set */
  setAttributes(device: DeviceName, changes: AttributeChanges): string | undefined
  /** As `setAttributes`, for all present and future devices of a user. An unchanged value causes no write. */
  setUserAttributes(user: string, tenant: string | undefined, changes: AttributeChanges): string | undefined
  /** The attributes that `setUserAttributes` has set. */
  userAttributes(user: string, tenant: string | undefined): ReadonlyMap<string, string>
  /** Whether `devices.attributes` reads this attribute from payloads. */
  isReported(attribute: string): boolean
  /** Forgets a device with its attributes. The device is listed again when it connects, or at once if it is connected. */
  remove(device: DeviceName): void
  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had a second for it. */
  whenConfirmed(then: () => void): void
}
