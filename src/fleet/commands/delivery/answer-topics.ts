import { topicMatches } from '../../../base/message/topic.ts'
import type { MqttClient } from '../../../clients/connections/mqtt-client.ts'
import type { Command } from '../command.ts'
import { lastAnswerMs } from '../outcomes.ts'
import { namesDevice, topicFor } from '../topic-template.ts'
import { FilterShapes } from './filter-shapes.ts'

interface AnswerTopic {
  readonly template: string
  /** The only recipient of a template without `%d`. */
  readonly deviceId: string | undefined
  readonly filter: string
  untilMs: number
}

/**
 * Finds the devices behind a gateway for which a message may be an answer. Thousands of them can owe answers for a day, and a sender
 * takes several KiB. So they have none until such a message comes, which can be the first packet of a connection.
 */
export class AnswerTopics {
  readonly #topics = new Map<string, AnswerTopic>()
  readonly #byFilter = new FilterShapes<AnswerTopic>()

  /** @param firstId of the first recipient */
  add(command: Command, firstId: string | undefined): void {
    const template = command.answerTopic
    if (template === undefined) return
    const deviceId = namesDevice(template) ? undefined : firstId
    const key = `${template}\0${deviceId ?? ''}`
    const filter = template.replace(/[^/]*%d.*/s, '#').replace(/[^/]*%[^/]*/g, '+')
    const topic = this.#topics.get(key) ?? { template, deviceId, filter, untilMs: 0 }
    if (!this.#topics.has(key)) this.#byFilter.add(filter, topic)
    this.#topics.set(key, topic)
    topic.untilMs = Math.max(topic.untilMs, lastAnswerMs(command))
  }

  forgetExpired(wallMs: number): void {
    for (const [key, topic] of this.#topics)
      if (topic.untilMs <= wallMs && this.#topics.delete(key)) this.#byFilter.delete(topic.filter, topic)
  }

  devicesOn(topic: string, client: MqttClient): readonly string[] {
    const found = this.#byFilter.find(topic)
    return found.length === 0 ? none : found.flatMap((one) => one.deviceId ?? namesIn(topic, one.template, client))
  }
}

const none: readonly string[] = []

/** The names for `%d` with which the template matches the topic. A name can have several levels. */
function namesIn(topic: string, template: string, { session, clientId }: MqttClient): string[] {
  const filterFor = (name: string): string => topicFor(template, session!.username, clientId, name) ?? ''
  const marked = filterFor('\u0001').split('/')
  const at = marked.findIndex((level) => level.includes('\u0001'))
  const [prefix = '', suffix = ''] = marked[at]?.split('\u0001') ?? []
  const levels = topic.split('/')
  const names: string[] = []
  for (let end = at + 1; end <= levels.length; end++) {
    const text = levels.slice(at, end).join('/')
    names.push(text.slice(prefix.length, text.length - suffix.length))
  }
  return names.filter((name) => topicMatches(filterFor(name), topic))
}
