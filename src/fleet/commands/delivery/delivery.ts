import type { BrokerServices } from '../../../clients/broker-services.ts'
import type { CommandOrdering } from '../../../clients/connections/command-ordering.ts'
import { type MqttClient, isMqttClient } from '../../../clients/connections/mqtt-client.ts'
import { checkClient, type Client } from '../../../clients/connections/client.ts'
import type { DeviceName } from '../../devices/device.ts'
import type { Devices } from '../../devices/devices.ts'
import { deviceKey } from '../../devices/keys.ts'
import type { PendingCommand } from '../../devices/problems.ts'
import type { Message } from '../../../base/message/message.ts'
import { topicMatches } from '../../../base/message/topic.ts'
import { tenantOf } from '../../../sessions/client-key.ts'
import type { Session } from '../../../sessions/session.ts'
import { BackgroundWork } from '../../../base/util/background-work.ts'
import { itemsPerStep, type Steps } from '../../../base/util/steps.ts'
import type { Command, DeviceKeys, Recipient } from '../command.ts'
import type { Commands } from '../commands.ts'
import { versionOf } from '../drafts.ts'
import { AnswerConditions } from '../conditions.ts'
import { isDelivered } from '../outcomes.ts'
import { isUnreachable } from './command-backlog.ts'
import { ClientSenders } from './client-senders.ts'
import { correlationOf, reservedAnswerTopic } from './command-message.ts'
import { DeviceSender } from './device-sender.ts'
import { GatewayCommands } from './gateway-commands.ts'
import { CommandHistory } from './history.ts'
import { NewerMessages } from './newer-messages.ts'
import { ProgressReports } from './progress-reports.ts'
import { Turns } from './turns.ts'

export interface DeliveryParts extends BrokerServices {
  readonly commands: Commands
  readonly devices: Devices
}

/** A slice is short, because the commands that it sends cause acknowledgements and events in a later turn. */
const slice = { ms: 1, steps: 2 * itemsPerStep } as const
/** The latest rejected filters of a connection that are remembered. */
const maxDeniedFilters = 16

/**
 * Sends commands to the devices that are connected to this node, themselves or by a gateway. Only a device with open commands has a `DeviceSender`.
 *
 *   CONNACK, SUBACK, timer, new rules ──────────────┬─▶ in slices ─▶ DeviceSender ─▶ outbox
 *   first report through a gateway, GatewayCommands ┤
 *   new command ─▶ the clients of its recipients ───┘
 */
export class CommandDelivery implements CommandOrdering {
  /** A connected device has open commands. A field, because each PUBLISH and PUBACK reads it. */
  isActive = false
  readonly newer: NewerMessages
  readonly turns: Turns
  readonly reports: ProgressReports
  /** The clients that have answered with correlation data, and so may have several open questions. */
  readonly correlating = new WeakSet<MqttClient>()
  readonly #parts: DeliveryParts
  readonly #work: BackgroundWork
  readonly #clients = new Map<Client | undefined, ClientSenders>()
  readonly #ofGateways: GatewayCommands
  readonly #deniedFilters = new WeakMap<MqttClient, readonly string[]>()
  readonly #conditions = new WeakMap<Command, AnswerConditions>()
  readonly #histories = new Map<string, CommandHistory>()
  /** A client stands for its own sender, which may not exist yet. */
  readonly #toRun = new Set<MqttClient | DeviceSender | ClientSenders>()
  /** For each new command, in their order: the search for its clients. */
  readonly #searches = new Set<Steps<void>>()
  #rulesVersion: number

  constructor(parts: DeliveryParts) {
    this.#parts = parts
    this.newer = new NewerMessages(parts)
    this.reports = new ProgressReports(parts)
    this.turns = new Turns(parts, (client, deviceId) => this.#senderFor(client, deviceId)?.due())
    this.#ofGateways = new GatewayCommands(parts, (name, recipient) => this.#offerToGateway(name, recipient))
    this.#work = new BackgroundWork(
      parts.clock,
      slice,
      () => this.#runNext() || this.#continueSearch() || this.#ofGateways.step(),
    )
    this.#rulesVersion = parts.sessions.rulesVersion
    parts.commands.onOpened((command) => this.#opened(command))
    parts.devices.connections.keyListeners.push((client) => this.#keysChanged(client))
    parts.devices.reports.listeners.push((name) => this.#gatewayChanged(name))
    parts.devices.onRejected = (key) => this.#connectionRejected(key)
    parts.sessions.listeners.holdsBack = (client, message) => this.#holdsBack(client, message)
  }

  commandMsOf(message: Message): number {
    return this.#parts.commands.maySend ? this.newer.commandMsOf(message) : 0
  }

  /** A client has got CONNACK or SUBACK. Packets that it has sent already are handled before it gets a command. */
  ready(client: MqttClient): void {
    const known = this.isActive ? this.#clients.get(client) : undefined
    if (known !== undefined) this.#reviewSoon(known)
    this.#senderFor(client)?.due()
    this.#clientsChanged()
  }

  holds(client: MqttClient, packetId: number): boolean {
    return this.#clients.get(client)?.holds(packetId) === true
  }

  acknowledged(client: MqttClient, packetId: number, reason: number): void {
    if (!this.isActive) return
    this.#clients.get(client)?.byPacketId.get(packetId)?.acknowledged(packetId, reason)
    this.wake(client)
  }

  wake(client: MqttClient): void {
    if (this.isActive) this.#clients.get(client)?.wake()
  }

  /** An answer needs no permission, because it concerns only a command that the client has. */
  takeAnswer(from: Client, message: Message): boolean {
    if (message.topic.shown !== reservedAnswerTopic) return false
    this.published(from, message)
    return true
  }

  /** A message of a client is accepted, and may be an answer. */
  published(client: Client | undefined, message: Message): void {
    if (client && isMqttClient(client)) this.#expectAnswer(client, message.topic.shown, message)
    this.#clients.get(client)?.published(message)
  }

  messageRejected(client: MqttClient, topic: string): void {
    if (!this.#parts.commands.hasOpenOrLate) return
    this.#expectAnswer(client, topic)
    this.#clients.get(client)?.rejected(topic)
  }

  subscriptionRejected(client: MqttClient, filter: string): void {
    this.#deniedFilters.set(client, [filter, ...(this.#deniedFilters.get(client) ?? [])].slice(0, maxDeniedFilters))
  }

  /** Whether the broker has rejected a subscription of the client that matches the topic. */
  wasDenied(client: MqttClient, topic: string): boolean {
    return this.#deniedFilters.get(client)?.some((filter) => topicMatches(filter, topic)) === true
  }

  /** See `DeviceSender.pending`. */
  pendingFor(client: MqttClient): PendingCommand | undefined {
    return this.#ownSender(client)?.pending
  }

  /** Call it when a connection ends, while the list of devices still has the client. */
  remove(client: MqttClient): void {
    const { commands, devices } = this.#parts
    const keys = this.#ownSender(client)?.keys
    if (this.isActive) this.#end(client)
    if (!commands.hasOpen) return
    this.#clientsChanged()
    const connection = devices.connections.of(client)
    if (connection?.endsWithConnection)
      for (const recipient of commands.openFor({ key: connection.key })) {
        const progress = commands.progressOf(recipient)
        if (isDelivered(progress)) commands.advance(recipient, progress.state, 'no-answer')
        else commands.advance(recipient, 'refused', 'disconnected')
      }
    for (const recipient of keys ? commands.openFor(keys) : []) this.#noteOffline(recipient)
  }

  tick(): void {
    const { rulesVersion } = this.#parts.sessions
    if (this.#ofGateways.takeCleanUp() || rulesVersion !== this.#rulesVersion)
      for (const known of this.#clients.values()) this.#reviewSoon(known)
    this.#rulesVersion = rulesVersion
    this.turns.tick()
    this.reports.flush(this.#parts.clock.now())
    if (this.#ofGateways.isDue) this.#work.wake()
  }

  stop(): void {
    this.#work.stop()
    this.turns.stop()
  }

  keysOf(client: MqttClient, deviceId: string | undefined): DeviceKeys {
    if (deviceId !== undefined) {
      const name = nameBehind(client.session!, deviceId)
      return this.#parts.devices.reports.gatewayOf(name) === client ? { topicKey: deviceKey(name) } : {}
    }
    const { key, userKey, takesAnyClient } = this.#parts.devices.connections.of(client) ?? {}
    const user = takesAnyClient ? client.session!.username : undefined
    const anyClientKey = user ? deviceKey({ id: user, user, tenant: client.topicPrefix?.tenant }) : undefined
    return { key, userKey, anyClientKey }
  }

  historyOf(command: Command): CommandHistory {
    const { commands, clock } = this.#parts
    let history = this.#histories.get(command.id)
    if (history === undefined) {
      this.#histories.set(command.id, (history = new CommandHistory(clock)))
      commands.whenFinished(command, () => this.#histories.delete(command.id))
    }
    return history
  }

  conditionsOf(command: Command): AnswerConditions {
    return this.#conditions.getOrInsertComputed(command, () => new AnswerConditions(command))
  }

  /** Lets the sender proceed in a later slice. */
  runSoon(task: MqttClient | DeviceSender | ClientSenders): void {
    this.#toRun.add(task)
    this.#work.wake()
  }

  /** Lets the senders that wait for space on the connection proceed in later slices. */
  continueSoon(client: MqttClient): void {
    const known = this.#clients.get(client)
    if (known) this.runSoon(known)
  }

  /** The sender has nothing left to do, or is idle. @param idleIds the commands of an idle device */
  release(client: MqttClient, sender: DeviceSender, idleIds?: readonly string[]): void {
    const known = this.#clients.get(client)
    if (known === undefined) return
    known.senders.delete(sender.deviceId)
    sender.end()
    if (idleIds) known.idle.set(sender.deviceId!, idleIds)
    if (known.isEmpty) this.#end(client)
  }

  /** Gives a sender to each device behind the client that may be answering. */
  #expectAnswer(client: MqttClient, topic: string, message?: Message): void {
    const { commands } = this.#parts
    if (topic === reservedAnswerTopic)
      return this.#senderFor(client, message && correlationOf(message)?.deviceId)?.due()
    for (const id of this.#ofGateways.answerTopics.devicesOn(topic, client)) {
      const keys = { topicKey: deviceKey(nameBehind(client.session!, id)) }
      const wasSent = commands.openFor(keys).some((recipient) => commands.progressOf(recipient).state !== 'waiting')
      if (wasSent || commands.lateFor(keys).length > 0) this.#senderFor(client, id)?.due()
    }
  }

  #connectionRejected(key: string): void {
    const { commands, devices } = this.#parts
    // The attempt of another client says nothing about a device that is connected.
    if (!commands.hasOpen || [...devices.connections.withKey(key)].length > 0) return
    for (const recipient of commands.openFor({ key })) {
      const { state, reason } = commands.progressOf(recipient)
      if (reason === 'offline' || state !== 'waiting') commands.mark(recipient, 'isRejected')
    }
  }

  #end(client: MqttClient): void {
    const known = this.#clients.get(client)
    this.#clients.delete(client)
    this.isActive = this.#clients.size > 0
    known?.end()
  }

  #ownSender(client: Client | undefined): DeviceSender | undefined {
    return this.#clients.get(client)?.senders.get(undefined)
  }

  /** Undefined: no command is open or can get a late answer. @param deviceId of a device behind the client */
  #senderFor(client: MqttClient, deviceId?: string): DeviceSender | undefined {
    const { commands } = this.#parts
    const known = this.#clients.get(client)?.senders.get(deviceId)
    if (known !== undefined || client.state !== 'connected') return known
    if (deviceId !== undefined) this.#clients.get(client)?.idle.delete(deviceId)
    if (!commands.hasOpenOrLate) return undefined
    const keys = this.keysOf(client, deviceId)
    const open = commands.openFor(keys)
    if (open.length === 0 && commands.lateFor(keys).length === 0) return undefined
    const connection = this.#sendersOf(client)
    const sender = new DeviceSender(connection, deviceId, this.#parts, this)
    connection.senders.set(deviceId, sender)
    // The first packet of a connection can be the answer to a command that an earlier one has got.
    sender.load(keys, open)
    return sender
  }

  #sendersOf(client: MqttClient): ClientSenders {
    let known = this.#clients.get(client)
    if (known === undefined) {
      const connectedMs = this.#parts.devices.connections.of(client)?.atMs ?? 0
      this.#clients.set(client, (known = new ClientSenders(client, connectedMs, this.#parts, this)))
      this.isActive = true
    }
    return known
  }

  #reviewSoon(known: ClientSenders): void {
    known.needsReview = true
    this.runSoon(known)
  }

  #keysChanged(client: MqttClient): void {
    this.#ownSender(client)?.due()
    if (this.#parts.commands.hasOpenOrLate) this.runSoon(client)
    this.#clientsChanged()
  }

  #clientsChanged(): void {
    this.#ofGateways.clientsChanged()
    if (this.#ofGateways.isDue) this.#work.wake()
  }

  /** The report that causes this may be an answer, so it cannot wait for a round. */
  #gatewayChanged(name: DeviceName): void {
    if (this.#ofGateways.isEmpty) return
    for (const recipient of this.#parts.commands.openFor({ topicKey: deviceKey(name) }))
      this.#offerToGateway(name, recipient)
  }

  /** A device that sleeps is nearly always offline, which would hide a wrong topic, a missing permission or the rate. */
  #noteOffline(recipient: Recipient): void {
    const { commands } = this.#parts
    const { reason } = commands.progressOf(recipient)
    this.turns.leave(recipient)
    if (!isUnreachable(reason) && reason !== 'rate') commands.advance(recipient, 'waiting')
  }

  /** See `SessionListeners.holdsBack`. */
  #holdsBack(client: MqttClient, message: Message): boolean {
    const behind = this.#ofGateways.devicesOn(message.topic.shown, client.session!.username, client.clientId)
    const isHeld = [undefined, ...behind].some((deviceId) => this.#senderFor(client, deviceId)?.holdsBack(message))
    // After a crash, a command must not be repeated behind this message because its outcome was lost.
    this.#parts.commands.writeSoon()
    return isHeld
  }

  #opened(command: Command): void {
    const { commands, devices } = this.#parts
    this.newer.opened(command)
    if (command.usesGateways) this.#ofGateways.add(command)
    // Later clients find their commands when they connect.
    if (devices.connections.clients.size === 0) return
    this.#searches.add(
      commands.visit(command, (name, _, index) => {
        if (name.isByTopic) this.#offerToGateway(name, { command, index })
        else for (const client of devices.connections.withKey(deviceKey(name))) this.#offer(client, { command, index })
      }),
    )
    this.#work.wake()
  }

  #offer(client: MqttClient, recipient: Recipient): void {
    checkClient(client, () => this.#ownSender(client)?.add(recipient))
    this.#toRun.add(client)
  }

  #offerToGateway(name: DeviceName, recipient: Recipient): void {
    const { commands, devices } = this.#parts
    const client = devices.reports.gatewayOf(name)
    if (client?.state !== 'connected') return this.#noteOffline(recipient)
    const sender = this.#clients.get(client)?.senders.get(name.id)
    if (
      sender?.knows(recipient) ??
      this.#clients.get(client)?.idle.get(name.id)?.includes(versionOf(recipient.command))
    )
      return
    const progress = commands.progressOf(recipient)
    if (!sender && (progress.result !== 'open' || isDelivered(progress))) return
    if (sender) {
      checkClient(client, () => sender.add(recipient))
      this.runSoon(sender)
    } else if (progress.state !== 'waiting') this.#senderFor(client, name.id)?.due()
    else {
      commands.advance(recipient, 'waiting', 'busy')
      this.#sendersOf(client).deferred.add(name.id)
      this.continueSoon(client)
    }
  }

  #runNext(): boolean {
    const [task] = this.#toRun
    if (task === undefined) return false
    this.#toRun.delete(task)
    if (task instanceof DeviceSender) task.proceed()
    else if (task instanceof ClientSenders) checkClient(task.client, () => this.#continue(task))
    else checkClient(task, () => this.#senderFor(task)?.proceed())
    return true
  }

  /** Gives the next device that waits for space on a connection its turn. */
  #continue(known: ClientSenders): void {
    const { client, senders, deferred, busy } = known
    if (this.#clients.get(client) !== known) return
    if (known.needsReview) for (const sender of senders.values()) sender.due()
    if (known.needsReview) for (const deviceId of known.idle.keys()) deferred.add(deviceId)
    known.needsReview = false
    if (busy.size > 0) return known.wake()
    const [deviceId] = deferred
    if (deviceId === undefined) return known.isEmpty ? this.#end(client) : undefined
    deferred.delete(deviceId)
    this.#senderFor(client, deviceId)?.proceed()
    this.runSoon(known)
  }

  #continueSearch(): boolean {
    const [search] = this.#searches
    if (search?.next().done === true) this.#searches.delete(search)
    return search !== undefined
  }
}

/** The devices behind a gateway have its user and its tenant. */
function nameBehind({ username, clientId }: Session, id: string): DeviceName {
  return { id, user: username || undefined, tenant: tenantOf(clientId) }
}
