// Finds messages with which a definition that is not saved can be tried out.

import { api, type ApiCall } from '../api/index.ts'
import { type DraftPreviewRequest, maxSamples } from '../api/stored-outputs.ts'
import type { TopicValue } from '../api/topics.ts'
import { noPublisher, publisherFactsIn } from '../../base/message/origin.ts'
import { topicMatches } from '../../base/message/topic.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { HostedOutput } from '../../outputs/control.ts'
import { timeText } from '../../base/platform/host.ts'
import { AdminProblem } from '../http/problem.ts'
import { contentOf } from '../messages/messages.ts'

export type DraftSample = DraftPreviewRequest['messages'][number]

const maxFilters = 4
/** Of `api.topics.search`. */
const maxSearchCharacters = 1000
/** A node keeps the whole payloads of few topics, and users of the explorer need those places too. */
const maxFollowedTopics = 2
/** As in the explorer. */
const maxPayloadBytes = 64 * 1024

export const prefixOf = (tenant: string | undefined): string =>
  tenant === undefined ? '' : new TenantTopicPrefix(tenant).text

/** From all nodes, the oldest first. A payload that was cut would look malformed, and is left out. */
export async function recentSamples(topic: string, tenant: string | undefined, call: ApiCall): Promise<DraftSample[]> {
  const { nodes } = await call(api.topics.recent, { topic: prefixOf(tenant) + topic, payload: true })
  return nodes
    .flatMap(({ values }) => values)
    .filter(isWhole)
    .sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
    .slice(-maxSamples)
    .map((value) => sampleOf(topic, value))
}

/**
 * The latest and the retained messages of some topics. Nodes keep the latest ones for a minute after such a request.
 * @param filters without the prefix of the tenant
 */
export async function filterSamples(
  filters: readonly string[],
  tenant: string | undefined,
  call: ApiCall,
): Promise<DraftSample[]> {
  const prefix = prefixOf(tenant)
  const samples: DraftSample[] = []
  const cutTopics: string[] = []
  for (const filter of filters.slice(0, maxFilters)) {
    // Without a wildcard, the search would take the text as a part of a name.
    const text = prefix + (/[+#]/.test(filter) ? filter : `${filter}/#`)
    if (text.length > maxSearchCharacters) continue
    const { items } = await call(api.topics.search, { text, limit: maxSamples, payload: true })
    for (const { topic: name, latest } of items) {
      const topic = name.slice(prefix.length)
      if (latest === undefined || !topicMatches(filter, topic)) continue
      if (isWhole(latest)) samples.push(sampleOf(topic, latest))
      else cutTopics.push(topic)
    }
    const retained = await call(api.retained.list, { filter, tenant, limit: maxSamples, payload: true })
    for (const item of retained.items) samples.push(sampleOf(item.topic, { ...item, retain: true }))
  }
  for (const topic of cutTopics.slice(0, maxFollowedTopics)) samples.push(...(await recentSamples(topic, tenant, call)))
  return samples
}

/** The latest messages in the buffer of an output, whether they wait, were sent or have failed. The newest first. */
export function bufferSamples(output: HostedOutput): DraftSample[] {
  const samples: DraftSample[] = []
  let left = maxSamples
  output.read({ offset: Math.max(0, output.end - maxSamples) }, ({ message, atMs }) => {
    const { topic, qos, retain, origin, payloadLength } = message
    if (payloadLength <= maxPayloadBytes) {
      const { payload = '', encoding = 'utf8', properties } = contentOf(message)
      const content = { payload, encoding, properties, birthNote: origin.sparkplug?.birth }
      samples.push({ topic: topic.shown, at: timeText(atMs), ...content, qos, retain, ...publisherFactsIn(origin) })
    }
    return --left > 0
  })
  return samples.reverse()
}

/**
 * The messages in the buffer of an output, on whichever node, that match the filters of its draft.
 * @param filters without the prefix of the tenant
 */
export async function outputSamples(name: string, filters: readonly string[], call: ApiCall): Promise<DraftSample[]> {
  try {
    const { messages } = await call(api.storedOutputs.samples, { name })
    return messages.filter(({ topic }) => filters.some((filter) => topicMatches(filter, topic)))
  } catch (error) {
    // The output is new, or its node does not answer.
    if (error instanceof AdminProblem) return []
    throw error
  }
}

const isWhole = ({ payload, truncated }: TopicValue): boolean => payload !== undefined && !truncated

/** Of the publisher, the explorer and the list of retained messages know only the client id. */
function sampleOf(topic: string, value: Omit<TopicValue, 'at'> & { readonly at?: string }): DraftSample {
  const { at, payload = '', encoding = 'utf8', properties, birthNote, qos, retain, client = '' } = value
  return { topic, at, payload, encoding, properties, birthNote, qos: qos as 0 | 1 | 2, retain, ...noPublisher, client }
}
