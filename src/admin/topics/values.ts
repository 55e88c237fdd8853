import { inSlices, Slices, type WaitingSteps } from '../../base/util/steps.ts'
import type { RecentValues, StoredValues, StoredValuesQuery, TopicValue } from '../api/topics.ts'
import type { Broker } from '../../broker/broker.ts'
import { offsetBefore } from '../../destinations/log/gaps.ts'
import type { MessageLog } from '../../destinations/log/message-log.ts'
import type { Clock } from '../../base/host.ts'
import { timeText } from '../../base/platform/host.ts'
import { followedPayloadBytes, type SeenValue, seenValue, valueBytes } from '../../clients/monitoring/topic-values.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import { shownProperties } from '../messages/messages.ts'
import { AnswerDecoder } from './decoded.ts'
import type { Formats } from '../../payloads/formats/formats.ts'

/** The messages of a topic that were published on this node since the first request. */
export function* recentValues({ parts }: Broker, topic: string, payload: boolean): WaitingSteps<RecentValues> {
  const { values, messages, publishers } = parts.activity.follow(topic, parts.clock.now())
  const first = messages - values.length + 1
  const decoder = new AnswerDecoder(parts.formats)
  const shown: RecentValues['values'] = []
  // The newest come first, in case the answer has no space for all.
  for (const [at, value] of [...values.entries()].reverse())
    shown.push({
      number: first + at,
      ...shownValue(value, payload),
      ...(payload && (yield* decoder.fields(topic, value))),
    })
  return {
    values: shown.reverse(),
    publishers: Array.from(publishers, ([key, { messages, atMs }]) => ({
      client: clientIdOf(key),
      tenant: tenantOf(key),
      messages,
      at: timeText(atMs),
    })),
  }
}

const maxStoredValues = 1000
const maxStoredBytes = 512 * 1024
/** A request ends after so many messages of any topic. */
const maxVisited = 200_000
/** A log is read forwards, so the search goes back in blocks of offsets. */
const blockOffsets = 1024

/** The newest messages of a topic in a stream, the oldest of them first. */
export async function storedValues(
  log: MessageLog,
  { topic, before = Infinity, payload }: StoredValuesQuery,
  clock: Clock,
  formats: Formats,
): Promise<StoredValues> {
  const slices = new Slices(clock)
  const values: StoredValues['values'] = []
  let [end, visited, bytes] = [Math.min(before, log.committed.end), 0, 0]
  const decoder = new AnswerDecoder(formats)
  const isFull = (): boolean => values.length >= maxStoredValues || bytes >= maxStoredBytes || decoder.isFull
  while (log.seek(0) < end && visited < maxVisited && !isFull()) {
    const start = offsetBefore(log.gaps, end, blockOffsets)
    const found: number[] = []
    for (let offset = log.seek(start); offset < end; offset = log.seek(offset + 1), visited++) {
      if (!log.committed.hidden.has(offset) && log.read(offset, true)?.message.topic.name === topic) found.push(offset)
      if (slices.isOver()) await slices.next()
    }
    while (found.length > 0 && !isFull()) {
      end = found.pop()!
      const entry = log.has(end) ? log.read(end, true) : undefined
      if (entry === undefined) continue
      const value = seenValue(entry.message, entry.atMs, followedPayloadBytes, true)
      bytes += valueBytes(value)
      const decoded = payload && (await inSlices(decoder.fields(topic, value), clock))
      values.push({ number: end, ...shownValue(value, payload), ...decoded })
      if (slices.isOver()) await slices.next()
    }
    if (found.length === 0) end = start
    // Blocks of a compacted stream can be empty.
    visited++
    if (slices.isOver()) await slices.next()
  }
  return { values: values.reverse(), ...(log.seek(0) < end && { next: end }) }
}

export function shownValue(value: SeenValue, withPayload: boolean, mostBytes?: number): TopicValue {
  const { atMs, qos, retain, bytes, publisher, properties } = value
  return {
    at: timeText(atMs),
    qos,
    retain,
    bytes,
    ...(publisher !== undefined && { client: clientIdOf(publisher) }),
    ...(withPayload && payloadStartOf(value, mostBytes)),
    ...(withPayload && properties !== undefined && { properties: shownProperties(Buffer.from(properties, 'latin1')) }),
  }
}

/** As much of the payload as was kept. */
export function payloadStartOf(
  { start, bytes }: SeenValue,
  mostBytes?: number,
): Pick<TopicValue, 'payload' | 'encoding' | 'truncated'> {
  if (start === undefined) return {}
  const kept = Buffer.from(start.slice(0, mostBytes), 'latin1')
  const isCut = kept.length < bytes
  const truncated = isCut && { truncated: true }
  try {
    // As a stream, so that a character that is cut is left out.
    const payload = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(kept, { stream: isCut })
    return { payload, encoding: 'utf8', ...truncated }
  } catch {
    return { payload: kept.toString('base64'), encoding: 'base64', ...truncated }
  }
}
