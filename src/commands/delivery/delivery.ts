import type { BrokerServices } from '../../broker-services.ts'
import type { Client } from '../../connections/mqtt-client.ts'
import { checkClient, type Peer } from '../../connections/peer.ts'
import type { Devices } from '../../devices/devices.ts'
import { deviceKey, nameOf } from '../../devices/keys.ts'
import type { Message } from '../../message/message.ts'
import { BackgroundWork } from '../../util/background-work.ts'
import { finish, itemsPerStep, type Steps } from '../../util/steps.ts'
import type { Command, CommandList, OpenRecipients, Recipient } from '../command.ts'
import { DeviceSender, type SenderOwner, type SenderParts } from './device-sender.ts'
import { CommandHistory } from './history.ts'

interface DeliveryParts extends SenderParts, Pick<BrokerServices, 'sessions'> {
  readonly commands: OpenRecipients & Pick<CommandList, 'visit' | 'whenFinished'>
  readonly devices: Pick<Devices, 'clients' | 'connectionOf'>
}

/** A slice is short, because the commands that it sends cause acknowledgements and events in a later turn. */
const slice = { ms: 1, steps: 2 * itemsPerStep } as const
/** For a command with few recipients, comparing keys is much faster than asking `openFor` for each client. */
const maxSoughtKeys = 1000
const comparisonsPerStep = 1024

/**
 * Sends commands to the devices that are connected to this node. Only a connection with open commands has a `DeviceSender`.
 *
 *   CONNACK, SUBACK, timer ──────────────────────────────┬─▶ review, in slices ─▶ DeviceSender ─▶ outbox
 *   new command, new rules ─▶ search among the clients ──┘
 */
export class CommandDelivery implements SenderOwner {
  /** A connected device has open commands. A field, because each PUBLISH and PUBACK reads it. */
  isActive = false
  readonly #parts: DeliveryParts
  readonly #work: BackgroundWork
  readonly #senders = new Map<Peer | undefined, DeviceSender>()
  readonly #histories = new Map<string, CommandHistory>()
  readonly #toReview = new Set<Client>()
  /** The keys of the devices for the next search. */
  #sought: Set<string> | 'all' | undefined = undefined
  #search: Steps<void> | undefined = undefined
  #rulesVersion: number

  constructor(parts: DeliveryParts) {
    this.#parts = parts
    this.#work = new BackgroundWork(parts.clock, slice, () => this.#reviewNext() || this.#continueSearch())
    this.#rulesVersion = parts.sessions.rulesVersion
    parts.commands.onOpened((command) => this.#opened(command))
  }

  /** A client has got CONNACK or SUBACK. Packets that it has sent already are handled before it gets a command. */
  ready(client: Client): void {
    if (this.#parts.commands.hasOpen && this.#senderFor(client) !== undefined) this.review(client)
  }

  /** Whether a packet id of the client is in use for a command. */
  holds(client: Client, packetId: number): boolean {
    return this.#senders.get(client)?.holds(packetId) === true
  }

  /** Call it while `isActive`, after the outbox has handled a PUBACK. */
  acknowledged(client: Client, packetId: number, reason: number): void {
    this.#senders.get(client)?.acknowledged(packetId, reason)
    this.wake(client)
  }

  /** The window or the socket of a client may have space again. */
  wake(client: Client): void {
    if (this.isActive) this.#senders.get(client)?.wake()
  }

  /** A message of a peer is accepted, and may be an answer. */
  published(peer: Peer | undefined, message: Message): void {
    this.#senders.get(peer)?.published(message)
  }

  /** Call it when a connection ends, while the list of devices still has the client. */
  remove(client: Client): void {
    if (!this.isActive) return
    const sender = this.#senders.get(client)
    this.#senders.delete(client)
    this.isActive = this.#senders.size > 0
    sender?.end()
  }

  tick(): void {
    const { rulesVersion } = this.#parts.sessions
    if (rulesVersion !== this.#rulesVersion && this.isActive) this.#seek('all')
    this.#rulesVersion = rulesVersion
  }

  stop(): void {
    this.#work.stop()
  }

  openFor(client: Client): readonly Recipient[] {
    const { commands, devices } = this.#parts
    const key = commands.hasOpen ? devices.connectionOf(client)?.key : undefined
    return key === undefined ? [] : commands.openFor(nameOf(key), client.clientId)
  }

  historyOf(command: Command): CommandHistory {
    const { commands, clock, wheel } = this.#parts
    let history = this.#histories.get(command.id)
    if (history === undefined) {
      this.#histories.set(command.id, (history = new CommandHistory(command, clock, wheel)))
      commands.whenFinished(command, () => this.#histories.delete(command.id))
    }
    return history
  }

  review(client: Client): void {
    this.#toReview.add(client)
    this.#work.wake()
  }

  /** Undefined: the client has no open command. */
  #senderFor(client: Client): DeviceSender | undefined {
    const known = this.#senders.get(client)
    if (known !== undefined || client.state !== 'connected') return known
    const open = this.openFor(client)
    if (open.length === 0) return undefined
    const sender = new DeviceSender(client, this.#parts.devices.connectionOf(client)!.atMs, this.#parts, this)
    // The first packet of a connection can be the answer to a command that an earlier one has got.
    sender.expectAnswers(open)
    this.#senders.set(client, sender)
    this.isActive = true
    return sender
  }

  #opened(command: Command): void {
    const keys = this.#sought ?? new Set<string>()
    if (keys === 'all' || keys.size + command.size > maxSoughtKeys) return this.#seek('all')
    let hasAnyClient = false
    finish(
      this.#parts.commands.visit(command, (name) => {
        hasAnyClient ||= name.isAnyClient
        keys.add(deviceKey(name))
      }),
    )
    this.#seek(hasAnyClient ? 'all' : keys)
  }

  #seek(keys: Set<string> | 'all'): void {
    this.#sought = keys
    this.#work.wake()
  }

  *#searchClients(keys: Set<string> | 'all'): Steps<void> {
    const { devices } = this.#parts
    let count = 0
    // Later clients are reviewed when they connect.
    let left = devices.clients.size
    for (const client of devices.clients.keys()) {
      if (left-- === 0) return
      checkClient(client, () => {
        if (keys === 'all' || keys.has(devices.connectionOf(client)?.key ?? '')) this.#toReview.add(client)
      })
      if (++count % comparisonsPerStep === 0 || this.#toReview.size >= slice.steps) yield
    }
  }

  #reviewNext(): boolean {
    const [client] = this.#toReview
    if (client === undefined) return false
    this.#toReview.delete(client)
    checkClient(client, () => this.#senderFor(client)?.run())
    return true
  }

  #continueSearch(): boolean {
    if (this.#search === undefined) {
      if (this.#sought === undefined) return false
      this.#search = this.#searchClients(this.#sought)
      this.#sought = undefined
    }
    if (this.#search.next().done === true) this.#search = undefined
    return true
  }
}
