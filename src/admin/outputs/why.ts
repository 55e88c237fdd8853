import type { OutputExplanation } from '../api/outputs.ts'
import { hiddenPrefixLength } from '../../base/message/tenant-name.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { ConfiguredOutput, OutputStats } from '../../outputs/control.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import type { Sink } from '../../outputs/sink.ts'
import type { SliceClock } from '../../base/util/steps.ts'
import { Preview, whyNoMatch } from './preview.ts'
import { plural } from '../../base/util/quantities.ts'

interface KnownOutput {
  readonly output: ConfiguredOutput
  /** Undefined: only another node knows them. */
  readonly filters: readonly string[] | undefined
  /** Undefined: it does not run on this node. */
  readonly stats: OutputStats | undefined
  /** The node that has its buffer or stream, reachable or not. */
  readonly host: string | undefined
  /** For a preview. */
  readonly sink: Sink
}

/** A full buffer refuses a message with QoS 1 or 2 for the other outputs too. */
export function refusingOutput(all: readonly KnownOutput[], { message }: OutputRecord): string | undefined {
  if (message.qos === 0) return undefined
  return all.find(({ filters, stats }) => stats?.isFull && filters && !whyNoMatch(filters, message.topic))?.output.name
}

function whyOtherTenant({ tenant }: ConfiguredOutput, topic: string): string | undefined {
  const length = hiddenPrefixLength(topic)
  const theirs = length === 0 ? undefined : TenantTopicPrefix.tenantOf(topic.slice(0, length))
  if (theirs === tenant) return undefined
  const [own, other] = [tenant, theirs].map((name) => (name === undefined ? 'no tenant' : `the tenant ${name}`))
  return `the output belongs to ${own}, and the message to ${other}`
}

/** The checks are in the order of a real message: filter ─▶ space in the buffer ─▶ `when` ─▶ conversion ─▶ state. */
export async function explainOutput(
  { output, filters, stats, host, sink }: KnownOutput,
  record: OutputRecord,
  hasPayload: boolean,
  refusing: string | undefined,
  clock: SliceClock,
): Promise<Pick<OutputExplanation, 'answer' | 'text'>> {
  const { topic, qos } = record.message
  const mismatch = filters && whyNoMatch(filters, topic)
  if (mismatch !== undefined) return { answer: 'no', text: whyOtherTenant(output, topic.name) ?? mismatch }
  if (stats === undefined && host === undefined)
    return { answer: 'no', text: 'no node hosts its buffer or stream; see godwit status' }
  if (stats?.isFull) {
    const effect = qos === 0 ? 'is dropped' : 'is rejected for all recipients'
    return { answer: 'no', text: `its buffer is full, so the message ${effect}; repair the output, or raise maxBytes` }
  }
  if (refusing !== undefined)
    return {
      answer: 'no',
      text: `the buffer of output ${refusing} is full, so the message is rejected for all recipients`,
    }
  if (hasPayload) {
    const { result, why } = await new Preview(output, sink, clock).add(record)
    if (why !== undefined)
      return { answer: 'no', text: result === 'skipped' ? why : `it becomes a dead letter: ${why}` }
  }
  const condition = hasPayload || output.when === undefined ? '' : `, if ${output.when.source}`
  if (stats === undefined)
    return { answer: 'queued', text: `it waits for node ${host}, which hosts the output${condition}` }
  if (stats.state === 'running') return { answer: 'yes', text: `it is sent to ${stats.to}${condition}` }
  if (stats.state === 'degraded')
    return { answer: 'yes', text: `it is sent to ${stats.to}${condition}, but ${stats.problem!}` }
  const cause = stats.problem === undefined ? '' : ` (${stats.problem})`
  const place = `it waits behind ${plural(stats.lagMessages, 'message')}${condition}`
  return { answer: 'queued', text: `the output is ${stats.state}${cause}: ${place}` }
}

/** Each node explains all outputs of its configuration. The node that runs one knows most about it. */
export function combineExplanations(answers: readonly { readonly outputs: readonly OutputExplanation[] }[]): object {
  const byName = new Map<string, OutputExplanation>()
  for (const one of answers.flatMap(({ outputs }) => outputs))
    if (byName.get(one.name)?.node === undefined) byName.set(one.name, one)
  return { outputs: [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1)) }
}
