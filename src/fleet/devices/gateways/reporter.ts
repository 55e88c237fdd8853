import { deletesRetained } from '../../../base/message/origin.ts'
import type { Message } from '../../../base/message/message.ts'
import { canEnd } from '../../../clients/access/authorization/accounts.ts'
import { type MqttClient, isMqttClient } from '../../../clients/connections/mqtt-client.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { isMarkedCopy } from '../../../routing/bridge-id.ts'
import type { DeviceOwner, GatewayKind } from '../device.ts'
import { boundedName, userDeviceKey } from '../keys.ts'
import { rowText } from '../row.ts'
import type { BridgeClients } from './bridge-copies.ts'

/** One connection of a bridge of this broker. */
export class BridgeSource {
  /** The monotonic time of its last message. */
  lastSeenMs = 0

  constructor(
    readonly clientId: string,
    readonly tenant: string | undefined,
  ) {}
}

export type ReportSource = Client | BridgeSource

export function ownerOfSource(source: ReportSource): DeviceOwner {
  if (source instanceof BridgeSource) return { user: undefined, tenant: source.tenant }
  return { user: source.session!.username || undefined, tenant: source.topicPrefix?.tenant }
}

/** A connection of this node that speaks for devices. Their reports still refer to it after it has ended. */
export class Reporter {
  readonly owner: DeviceOwner
  readonly ownerKey: string
  readonly id: string
  readonly kind: GatewayKind
  readonly remote: string
  readonly account: string
  /** Begins the hashes of names. It is the same for all connections of a user. */
  readonly seed: number
  /** Undefined: it is no MQTT client, or has ended. */
  client: MqttClient | undefined
  /** The monotonic time of its last report. */
  reportedMs = -Infinity
  ending: { readonly atMs: number; readonly reason: string } | undefined = undefined
  /** The keys of the gateways that it holds, and of those from which it has taken a device while they were connected. */
  readonly held = new Set<string>()
  readonly awaited = new Set<string>()
  /** It has returned with the client id of a gateway. */
  hasFixedId = false
  /** It has reported twice in a row for one device. */
  hasRepeated = false
  #hadSubscribed = false
  readonly #bridges: BridgeClients
  #isBridge: boolean | undefined = undefined

  /** @param number counts the reporters of this process @param atMs the Unix time at which it has connected */
  constructor(
    source: ReportSource,
    readonly number: number,
    readonly atMs: number,
    secret: number,
    bridges: BridgeClients,
  ) {
    const client = source instanceof BridgeSource ? undefined : source
    this.owner = ownerOfSource(source)
    this.ownerKey = userDeviceKey(this.owner)
    this.id = boundedName(source.clientId)
    this.client = client && isMqttClient(client) ? client : undefined
    this.kind = this.client ? 'mqtt' : client ? 'other' : 'bridge'
    this.remote = rowText(client?.remote ?? '')
    this.account = client && canEnd(client.session!.account) ? client.session!.account : ''
    this.seed = Buffer.from(this.ownerKey).reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), secret)
    this.#bridges = bridges
  }

  /** It is a bridge of this broker or of another one. That is decided after its first report, when it has subscribed. */
  get isBridge(): boolean {
    return (this.#isBridge ??= this.kind === 'bridge' || (!!this.client && this.#bridges.recognize(this.client)))
  }

  get hasSubscribed(): boolean {
    return this.client ? this.client.session!.subscriptions.size > 0 : this.#hadSubscribed
  }

  /** Whether a subscription has the name of a device, as those of the device itself do. */
  subscribesFor(id: string): boolean {
    return [...(this.client?.session!.subscriptions.keys() ?? [])].some((filter) => `/${filter}/`.includes(`/${id}/`))
  }

  end(atMs: number, reason: string): void {
    this.#hadSubscribed = this.hasSubscribed
    this.#isBridge = this.isBridge
    this.client = undefined
    this.ending = { atMs, reason }
  }

  /** Whether a message with the retain flag is a deletion, or a bridge's copy of an old message. Ask before it is retained. */
  isStale(message: Message): boolean {
    if (deletesRetained(message) || isMarkedCopy(message)) return true
    return this.isBridge && !!this.client && this.#bridges.copiesOf(this.client)?.mayBeCopy(message) === true
  }
}
