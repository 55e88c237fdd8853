import { MqttError, orRefusal } from '../../base/message/reason.ts'
import { topicFor } from '../../fleet/commands/topic-template.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { sessionKey } from '../../sessions/client-key.ts'
import type { AdminServices } from '../services.ts'

export type RuleServices = Pick<AdminServices, 'permissions' | 'sessions' | 'topics'>

/** Each check displaces a cached topic and a cached decision of the connected clients. */
const maxChecked = 10_000

/** Finds the recipients of a command that may not receive its topic. */
export class ForbiddenTopics {
  readonly #services: RuleServices
  readonly #template: string
  readonly #subject: string
  #recipients = 0
  #forbidden = 0
  #example = ''

  constructor(services: RuleServices, template: string, subject = 'the command') {
    this.#subject = subject
    this.#services = services
    this.#template = template
  }

  get warnings(): string[] {
    if (this.#forbidden === 0) return []
    const count = `${this.#recipients > maxChecked ? 'at least ' : ''}${this.#forbidden}`
    return [
      `The ACL rules do not allow ${count} device${this.#forbidden === 1 ? '' : 's'} to receive ${this.#subject}, such as ${this.#example}. Correct the topic, or allow subscribe and receive on it.`,
    ]
  }

  check(device: Device): void {
    if (++this.#recipients > maxChecked) return
    const { permissions, sessions, topics } = this.#services
    const { id, user, tenant } = device
    const clientId = device.gateway?.client ?? device.client ?? id
    const session = [user, undefined]
      .map((scope) => sessions.get(sessionKey(tenant, scope, clientId)))
      .find((one) => one !== undefined && (one.username || undefined) === user)
    const rights = session ? session.rights : permissions.ofAbsent(user, clientId)
    const name = rights && topicFor(this.#template, user, clientId, id)
    if (name === undefined) return
    const topic = orRefusal(() => topics.named(name))
    if (topic instanceof MqttError || rights!.receives(topic)) return
    if (this.#forbidden++ === 0) this.#example = `${id} on ${name}`
  }
}
