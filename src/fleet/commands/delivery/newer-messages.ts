import type { BrokerServices } from '../../../peers/broker-services.ts'
import type { Devices } from '../../devices/devices.ts'
import { deviceKey, nameOf } from '../../devices/keys.ts'
import type { Message } from '../../../base/message/message.ts'
import { clientIdOf, tenantOf } from '../../../sessions/client-key.ts'
import type { Session } from '../../../sessions/session.ts'
import type { Command, DeviceKeys, OpenRecipients, Recipient } from '../command.ts'
import { isDelivered } from '../outcomes.ts'
import { topicFor } from '../topic-template.ts'

export interface NewerMessageParts extends Pick<BrokerServices, 'clock' | 'retained'> {
  readonly commands: OpenRecipients
  readonly devices: Pick<Devices, 'keyOfSession'>
}

/**
 * Keeps a command from arriving after a newer message on its topic, which it would undo. Commands are not in the queue of a session,
 * and that queue has no times. So the order is noted when the message enters the queue, and is stored in the outcome.
 */
export class NewerMessages {
  readonly #parts: NewerMessageParts
  readonly #startedMs: number
  /** The serial number of the newest retained message when this node got the command. */
  readonly #serials = new WeakMap<Command, number>()

  constructor(parts: NewerMessageParts) {
    this.#parts = parts
    this.#startedMs = Math.floor(parts.clock.wall())
  }

  opened(command: Command): void {
    this.#serials.set(command, this.#parts.retained.lastSerial)
  }

  /**
   * The queue of a session has taken a new message.
   * @param waits false: it was sent at once, so it only precedes a repeat
   * @param keys undefined: the session is offline
   */
  queued(session: Session, message: Message, waits: boolean, keys: DeviceKeys | undefined): void {
    const { commands } = this.#parts
    const id = clientIdOf(session.clientId)
    const { username } = session
    const gives = (template: string, deviceId: string | undefined): boolean =>
      topicFor(template, username, id, deviceId) === message.topic.shown
    const deviceIds = keys?.topicKey === undefined ? [id, username] : [nameOf(keys.topicKey).id]
    const isOnTopic = (template: string): boolean => deviceIds.some((deviceId) => gives(template, deviceId))
    for (const recipient of keys ? commands.openFor(keys, isOnTopic) : this.#openForOffline(session, isOnTopic)) {
      if (!gives(recipient.command.topic, commands.nameOf(recipient)?.id)) continue
      const progress = commands.progressOf(recipient)
      if (progress.state === 'waiting') {
        if (waits) this.supersede(recipient)
      } else if (!isDelivered(progress)) commands.mark(recipient, 'isOvertaken')
    }
  }

  /** Whether the retained message of a topic is newer than a command. */
  isRetainedAfter(command: Command, topic: string): boolean {
    const { retained } = this.#parts
    const serial = retained.serialOf(topic)
    if (serial === undefined) return false
    const cameLater = serial > (this.#serials.get(command) ?? Infinity)
    const stamp = retained.stampOf(topic)
    // In a cluster, an old message can come late. After a restart, only its stamp tells the order.
    return stamp === undefined ? cameLater : stamp.ms > command.createdMs && (cameLater || stamp.ms < this.#startedMs)
  }

  supersede(recipient: Recipient): void {
    const { commands } = this.#parts
    if (commands.progressOf(recipient).state === 'sent') commands.mark(recipient, 'isOvertaken')
    commands.advance(recipient, 'refused', 'superseded')
  }

  #openForOffline(session: Session, isOnTopic: (template: string) => boolean): readonly Recipient[] {
    const { commands, devices } = this.#parts
    const [user, tenant] = [session.username || undefined, tenantOf(session.clientId)]
    const key = deviceKey({ id: clientIdOf(session.clientId), user, tenant })
    const own = commands.openFor({ key }, isOnTopic)
    const userKey = user === undefined ? key : deviceKey({ id: user, user, tenant })
    const ofUser = userKey === key ? [] : commands.openFor({ userKey }, isOnTopic)
    // The session may be that of another client with the password of the device.
    return ofUser.length > 0 && devices.keyOfSession(session) === userKey ? [...own, ...ofUser] : own
  }
}
