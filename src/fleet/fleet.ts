import type { Message } from '../base/message/message.ts'
import { MqttError, Reason } from '../base/message/reason.ts'
import type { Topic } from '../base/message/topic.ts'
import type { Steps } from '../base/util/steps.ts'
import type { Broker } from '../broker/broker.ts'
import type { Feature } from '../broker/feature.ts'
import type { BrokerSettings } from '../broker/options.ts'
import { isForDestination, isReserved } from '../broker/publish/admission/address.ts'
import type { BrokerServices } from '../clients/broker-services.ts'
import type { CommandOrdering } from '../clients/connections/command-ordering.ts'
import { isMqttClient, type MqttClient } from '../clients/connections/mqtt-client.ts'
import type { Client } from '../clients/connections/client.ts'
import type { CertificateRefusal } from '../clients/monitoring/certificate-refusal.ts'
import type { ClientObserver } from '../clients/monitoring/client-observer.ts'
import type { RefusalReport } from '../clients/monitoring/events.ts'
import type { Recovered } from '../store/port.ts'
import { Commands } from './commands/commands.ts'
import { reservedAnswerTopic } from './commands/delivery/command-message.ts'
import { CommandDelivery } from './commands/delivery/delivery.ts'
import { Desired } from './desired/desired.ts'
import { Devices } from './devices/devices.ts'
import type { DeviceSettings } from './devices/settings.ts'
import { commandEventMessage, desiredEventMessage, deviceEventMessage } from './event-messages.ts'
import { SparkplugBirths } from './sparkplug/births.ts'

export interface FleetSettings {
  /** Default: `defaultDeviceSettings`. */
  readonly devices?: DeviceSettings | undefined
}

/** Builds the parts of the fleet, and gives them the events of the broker. */
export class Fleet implements ClientObserver, CommandOrdering, Feature {
  readonly births: SparkplugBirths
  readonly devices: Devices
  readonly commands: Commands
  readonly delivery: CommandDelivery
  readonly desired: Desired

  /** @param broker is still being built, and is not read before the first message */
  constructor(parts: BrokerServices, broker: Broker, settings: FleetSettings) {
    const { clock, topics } = parts
    const announce = (event: Message): void => void broker.publishing.submit('presence', event)
    this.births = new SparkplugBirths(parts, (source, message) => void broker.publishing.submit(source, message))
    this.devices = new Devices(
      parts,
      (event, device) => announce(deviceEventMessage(event, device, topics, clock.wall())),
      settings.devices,
    )
    const isOrdinary = (name: string): boolean => isOrdinaryTopic(topics.named(name), broker)
    this.commands = new Commands(
      {
        ...parts,
        accountOf: (user) => this.devices.accountOf(user),
        isOrdinaryTopic: isOrdinary,
      },
      (event) => announce(commandEventMessage(event, topics)),
    )
    this.delivery = new CommandDelivery({ ...parts, commands: this.commands, devices: this.devices })
    this.desired = new Desired(
      {
        ...parts,
        devices: this.devices,
        isOrdinaryTopic: isOrdinary,
        wasDenied: (client, topic) => this.delivery.wasDenied(client, topic),
        announce: (device, status) => announce(desiredEventMessage(device, status, topics, clock.wall())),
      },
      settings.devices,
    )
  }

  *restore({ stoppedMs, restoreMarker }: Recovered): Steps<void> {
    this.devices.restore(stoppedMs)
    yield* this.commands.restore()
    // A backup does not show which commands were cancelled or carried out after it.
    if (restoreMarker?.isBackup) this.commands.cancelAfterRestore()
    if (restoreMarker?.isBackup) this.desired.pauseAfterRestore()
  }

  configure({ devices }: BrokerSettings & FleetSettings): void {
    this.devices.configure(devices)
    this.desired.configure(devices)
    this.births.configure()
  }

  tick(nowMs: number): void {
    this.devices.tick(nowMs)
    this.commands.tick(nowMs)
    this.delivery.tick()
    this.desired.tick(nowMs)
  }

  drain(): void {
    this.devices.drain()
  }

  stop(): void {
    this.devices.stop()
    this.delivery.stop()
    this.commands.stop()
    this.desired.stop()
  }

  get readsMessages(): boolean {
    return this.devices.readsMessages || this.delivery.isActive
  }

  connected(client: Client): void {
    if (client.listener.isProgram) return
    if (!isMqttClient(client)) return this.devices.sourceConnected(client)
    this.devices.bridges.recognize(client)
    this.devices.connected(client)
  }

  refused(client: Client, report: RefusalReport, reason: Reason): void {
    const { packet, topic } = report
    if (!client.listener.isProgram && packet !== 'SUBSCRIBE') this.devices.refused(client, report, reason)
    if (topic === undefined || !isMqttClient(client)) return
    if (packet === 'SUBSCRIBE') this.delivery.subscriptionRejected(client, topic)
    else if (packet === 'PUBLISH') this.delivery.messageRejected(client, topic)
  }

  certificateRefused(refusal: CertificateRefusal): void {
    this.devices.certificateRefused(refusal)
  }

  closed(client: Client, error: Error | undefined): void {
    const reason = error?.message ?? 'disconnected'
    if (!isMqttClient(client)) return this.devices.sourceClosed(client, reason)
    if (error instanceof MqttError && error.reason === Reason.packetTooLarge) this.births.unread(client)
    // An oversized or malformed PUBLISH ends the connection.
    if (error instanceof MqttError && error.facts?.topic) this.delivery.messageRejected(client, error.facts.topic)
    const command = this.delivery.pendingFor(client)
    this.delivery.remove(client)
    this.desired.remove(client)
    this.devices.closed(client, reason, error, command)
  }

  requested(from: Client, packetId: number): void {
    this.devices.bridges.copiesOf(from)?.requested(packetId)
  }

  retaining(from: Client, message: Message, packetId: number): void {
    this.devices.bridges.copiesOf(from)?.note(message, packetId)
  }

  published(from: Client | undefined, message: Message): void {
    if (this.devices.readsMessages) this.devices.published(from, message)
    if (this.delivery.isActive || (this.devices.readsMessages && this.commands.hasOpenOrLate))
      this.delivery.published(from, message)
  }

  commandMsOf(message: Message): number {
    return this.delivery.commandMsOf(message)
  }

  ready(client: MqttClient): void {
    this.delivery.ready(client)
    this.desired.ready(client)
  }

  wake(client: MqttClient): void {
    this.delivery.wake(client)
    this.desired.wake(client)
  }

  holds(client: MqttClient, packetId: number): boolean {
    return this.delivery.holds(client, packetId) || this.desired.holds(client, packetId)
  }

  acknowledged(client: MqttClient, packetId: number, reason: number): void {
    // Before a waiting command can take the packet id that has become free.
    this.desired.acknowledged(client, packetId, reason)
    this.delivery.acknowledged(client, packetId, reason)
  }

  takeAnswer(from: Client, message: Message): boolean {
    return this.delivery.takeAnswer(from, message)
  }

  hasRunFor(durationMs: number, pastMs: number): boolean {
    return this.devices.hasRunFor(durationMs, pastMs)
  }
}

/** Whether a client could publish to a topic, and the broker would only deliver that message to its subscribers. */
function isOrdinaryTopic(topic: Topic, { admission }: Broker): boolean {
  if (isReserved(topic, false, false) || isForDestination(topic) || topic.name === reservedAnswerTopic) return false
  const address = admission.address('publish', topic)
  return !(address instanceof MqttError) && address.kind === 'plain' && !admission.eventDenial(address)
}
