import type { OutputExplanation } from '../../api/outputs.ts'
import type { ConfiguredOutput, OutputStats } from '../../outputs/control.ts'
import type { OutputRecord } from '../../outputs/sink.ts'
import { counted } from '../alarms/alarm.ts'
import { whyNoMatch, whyUnmet } from './preview.ts'

interface KnownOutput {
  readonly output: ConfiguredOutput
  /** Undefined: only another node knows them. */
  readonly filters: readonly string[] | undefined
  /** Undefined: it does not run on this node. */
  readonly stats: OutputStats | undefined
  /** The node that has its buffer or stream, reachable or not. */
  readonly host: string | undefined
}

/** The checks are in the order of a real message: filter ─▶ room in the buffer ─▶ `when` ─▶ state. */
export function explainOutput(
  { output, filters, stats, host }: KnownOutput,
  record: OutputRecord,
  hasPayload: boolean,
): Pick<OutputExplanation, 'answer' | 'text'> {
  const { topic, qos } = record.message
  const mismatch = filters && whyNoMatch(filters, topic)
  if (mismatch !== undefined) return { answer: 'no', text: mismatch }
  if (stats === undefined && host === undefined)
    return { answer: 'no', text: 'no node has its buffer or stream; see godwit status' }
  if (stats?.isFull) {
    const effect = qos === 0 ? 'is dropped' : 'is refused for all recipients'
    return { answer: 'no', text: `its buffer is full, so the message ${effect}; repair the output, or raise maxBytes` }
  }
  const unmet = hasPayload ? whyUnmet(output, record) : undefined
  if (unmet !== undefined) return { answer: 'no', text: unmet }
  const condition = hasPayload || output.when === undefined ? '' : `, if ${output.when.source}`
  if (stats === undefined)
    return { answer: 'queued', text: `it waits for node ${host}, which has the output${condition}` }
  if (stats.state === 'running') return { answer: 'yes', text: `it is sent to ${stats.to}${condition}` }
  const cause = stats.problem === undefined ? '' : ` (${stats.problem})`
  const place = `it waits behind ${counted(stats.lagMessages, 'message')}${condition}`
  return { answer: 'queued', text: `the output is ${stats.state}${cause}: ${place}` }
}

/** Each node explains all outputs of its configuration. The node that runs one knows most about it. */
export function combineExplanations(answers: readonly { readonly outputs: readonly OutputExplanation[] }[]): object {
  const byName = new Map<string, OutputExplanation>()
  for (const one of answers.flatMap(({ outputs }) => outputs))
    if (byName.get(one.name)?.node === undefined) byName.set(one.name, one)
  return { outputs: [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1)) }
}
