import { MqttError, Reason } from '../base/message/reason.ts'
import { maxLevels, maxTopicBytes, parseFilter, type TopicFilter, type Topic } from '../base/message/topic.ts'
import { hiddenPrefixLength, tenantLevel } from '../base/message/tenant-name.ts'
import { sameBytes } from '../base/message/bytes.ts'

/** The prefix of all topics of one tenant. */
export class TenantTopicPrefix {
  /** `$tenant/NAME/` */
  readonly text: string
  readonly bytes: Uint8Array

  /** @param tenant a checked name */
  constructor(readonly tenant: string) {
    this.text = `${tenantLevel}/${tenant}/`
    this.bytes = Buffer.from(this.text)
  }

  /** The tenant in the text of a prefix. */
  static tenantOf(text: string): string {
    return text.slice(tenantLevel.length + 1, -1)
  }

  covers({ bytes, hiddenBytes }: Topic): boolean {
    return sameBytes(this.bytes, bytes, 0, hiddenBytes)
  }

  /** Adds the prefix to a checked topic name. @throws MqttError 0x90 */
  topic(written: string): string {
    return this.#addPrefix(this.text + written, Reason.topicNameInvalid, 'topic name')
  }

  /** Adds the prefix to a filter, behind the group of a shared subscription. @throws MqttError 0x8F */
  filter(written: string): string {
    const { filter, group } = parseFilter(written)
    const inside = this.#addPrefix(this.text + filter, Reason.topicFilterInvalid, 'topic filter')
    return group === undefined ? inside : `$share/${group}/${inside}`
  }

  #addPrefix(inside: string, reason: Reason, what: string): string {
    if (Buffer.byteLength(inside) > maxTopicBytes)
      throw new MqttError(reason, 'MQTT-4.7.3-3', `the ${what} is too long once the tenant prefix is added`)
    if (inside.split('/', maxLevels + 1).length > maxLevels)
      throw new MqttError(reason, 'MQTT-4.7.3', `a tenant's ${what} may have at most ${maxLevels - 2} levels`)
    return inside
  }
}

/** Removes the prefix from a filter, if it has one. */
export function clientFilter(filter: TopicFilter): TopicFilter {
  return filter.slice(hiddenPrefixLength(filter)) as TopicFilter
}
