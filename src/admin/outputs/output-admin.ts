import type {
  OutputExplanation,
  OutputMessage,
  OutputPreview,
  OutputSummary,
  OutputSample,
  RewindEffect,
} from '../api/outputs.ts'
import type { Page, PageRequest } from '../api/pages.ts'
import type { Broker } from '../../broker/broker.ts'
import type { StreamStart } from '../../destinations/consumer.ts'
import { resolvedStart } from '../../destinations/stream/start.ts'
import type { Message } from '../../base/message/message.ts'
import type { ConfiguredOutput, HostedOutput, OutputControl, OutputStats } from '../../outputs/control.ts'
import { bridgeClientId } from '../../outputs/definition.ts'
import { absentWarning } from '../../payloads/expressions/fields.ts'
import { instanceName } from '../../outputs/instances.ts'
import { joinNewFields } from '../../outputs/new-fields.ts'
import { joinRewindCounts, joinStats } from '../../outputs/partitioned.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import { addedMessage } from '../messages/messages.ts'
import { selectPage } from '../pages.ts'
import { AdminProblem, malformed, missing } from '../http/problem.ts'
import { untilDurable } from '../messages/publishing.ts'
import { pick } from '../pick.ts'
import { Preview, sampleRecord, streamFilters } from './preview.ts'
import { explainOutput, refusingOutput } from './why.ts'
import { MqttError } from '../../base/message/reason.ts'
import { noOrigin, publisherFactsIn, sparkplugPart } from '../../base/message/origin.ts'
import { refuseStalled, untilStored } from '../full-disk.ts'

/** A preview ends when messages of this size were read. */
const previewBytes = 512 * 1024

/** Shows and changes the outputs and bridges of this node. Methods throw an `AdminProblem`. */
export class OutputAdmin {
  readonly #broker: Broker
  readonly #outputs: OutputControl
  readonly #node: string

  constructor(broker: Broker, outputs: OutputControl, node: string) {
    this.#broker = broker
    this.#outputs = outputs
    this.#node = node
  }

  list(request: PageRequest): Page<OutputSummary> {
    const order = { value: (name: string) => name, id: (name: string) => `${name} ${this.#node}` }
    const { hosted } = this.#outputs
    return selectPage(hosted.keys(), request, order, (name) => summaryOf(hosted.get(name)!.stats(), this.#node))
  }

  /** The nodes that run an output whose stream has partitions. Undefined: it runs on one node. */
  nodesOf(name: string): string[] | undefined {
    const { outputNodes, partitions, directory, self } = this.#broker.destinations
    const [knowing] = outputNodes.nodesOf(instanceName(name, 1))
    if (knowing === undefined || self === '') return undefined
    if (!this.#outputs.configured.has(name))
      throw new AdminProblem(
        409,
        'not-configured',
        `this node does not host the output ${name}: send the request to node ${knowing}`,
      )
    const addresses = partitions.addressesOf(this.#outputs.addressOf(name))
    const runnerOf = (address: string, partition: number): string | undefined =>
      outputNodes.finisherOf(instanceName(name, partition)) ?? directory.nodesOf(address)[0]
    const nodes = new Set(addresses.flatMap((address, partition) => runnerOf(address, partition) ?? []))
    return nodes.size === 0 ? undefined : [...nodes]
  }

  show(name: string): OutputSummary {
    const output = this.#hosted(name)
    const newFields = output.newFields()
    return { ...summaryOf(output.stats(), this.#node), ...(newFields.length > 0 && { newFields }) }
  }

  /** Resolves when what `apply` has changed is on disk. */
  async change(name: string, apply: (output: HostedOutput) => void): Promise<OutputSummary> {
    const output = this.#hosted(name)
    this.#configured(name)
    await this.#durably(name, () => apply(output))
    return summaryOf(output.stats(), this.#node)
  }

  async rewind(name: string, given: StreamStart): Promise<OutputSummary & { skippedUnsent: number }> {
    let skippedUnsent = 0
    const summary = await this.change(name, (output) => {
      skippedUnsent = output.rewind(checkedStart(output, given))
    })
    return { ...summary, skippedUnsent }
  }

  rewindEffect(name: string, given: StreamStart): RewindEffect {
    const output = this.#hosted(name)
    const { hasEach } = this.#configured(name)
    const { kind } = output.stats()
    const counts = output.countRewind(checkedStart(output, given))
    return { kind, ...counts, ...(kind === 'postgres' && !hasEach && { repeatedRows: counts.repeatedMessages }) }
  }

  /** @returns the number of messages that were not sent */
  async delete(name: string): Promise<number> {
    const output = this.#hosted(name)
    const { state, lagMessages, isStored } = output.stats()
    if (isStored) throw new AdminProblem(409, 'configured', `the output ${name} is stored: remove its definition first`)
    if (state !== 'removed') {
      const advice = 'remove it there and reload first'
      throw new AdminProblem(409, 'configured', `the output ${name} is defined in the configuration: ${advice}`)
    }
    await this.#durably(name, () => output.delete())
    return lagMessages
  }

  /** Adds a message for this output alone. For a tenant, the topic is as its clients see it. */
  async add(name: string, added: OutputMessage): Promise<void> {
    const { topic, client, arrival } = added
    const output = this.#hosted(name)
    const { tenant, stream } = this.#configured(name)
    if (stream !== undefined) {
      const advice = 'rewind it, or publish the message again'
      throw new AdminProblem(409, 'no-buffer', `the output ${name} reads the stream ${stream}: ${advice}`)
    }
    if (client.includes('\0')) throw malformed('client: must not contain U+0000')
    const message = addedMessage(this.#broker.parts, topic, tenant, added)
    if (arrival === undefined && client === bridgeClientId(name)) return this.#publishIncoming(name, message)
    message.origin = {
      ...noOrigin,
      ...publisherFactsIn(added),
      sparkplug: sparkplugPart(arrival?.birthNote),
      firstArrival: arrival && { atMs: arrival.atMs, offset: arrival.offset },
      wasRetained: arrival?.retain === true,
    }
    await this.#durably(name, () => {
      if (!output.add(message))
        throw new AdminProblem(409, 'full', `the buffer of output ${name} has no room for the message`)
    })
  }

  /** The dead letter of an incoming message is for this broker, not for the remote one. */
  async #publishIncoming(name: string, message: Message): Promise<void> {
    const { publishing, parts } = this.#broker
    message.origin = { ...noOrigin, output: name, client: bridgeClientId(name) }
    parts.sparkplug?.setLate(message)
    const result = publishing.submit('bridge', message)
    if (result instanceof MqttError) throw new AdminProblem(409, 'full', result.message)
    await untilDurable(parts, parts.store.sync())
  }

  /** Any node that has the output in its configuration can answer. */
  async test(name: string, sample: OutputSample): Promise<OutputPreview> {
    const output = this.#configured(name)
    const { limits, clock } = this.#broker.parts
    const preview = new Preview(output, await this.#outputs.previewSink(name), clock)
    await preview.addSample(
      sampleRecord(sample, output.tenant, limits, clock.wall(), this.#broker.parts.formats),
      this.#filtersOf(output),
    )
    return preview.read()
  }

  async preview(name: string, from: StreamStart | undefined, limit: number): Promise<OutputPreview> {
    const { parts } = this.#broker
    const preview = new Preview(this.#configured(name), await this.#outputs.previewSink(name), parts.clock)
    const records: OutputRecord[] = []
    let bytes = 0
    this.#hosted(name).read(from, (record) => {
      record.message.keep()
      bytes += record.message.bytes
      return records.push(record) < limit && bytes < previewBytes
    })
    // A record keeps its parsed payload.
    while (records.length > 0) await preview.addStored(records.shift()!, parts.now())
    return preview.read()
  }

  /** @param hasPayload false: `when` is not evaluated */
  async why(sample: OutputSample, tenant: string | undefined, hasPayload: boolean): Promise<OutputExplanation[]> {
    const { limits, clock } = this.#broker.parts
    const record = sampleRecord(sample, tenant, limits, clock.wall(), this.#broker.parts.formats)
    const { configured, hosted } = this.#outputs
    const all = await Promise.all(
      [...configured.values()].map(async (output) => {
        const stats = hosted.get(output.name)?.stats()
        const [host] = this.#broker.destinations.directory.nodesOf(this.#outputs.addressOf(output.name))
        return {
          output,
          filters: this.#filtersOf(output),
          stats,
          host,
          sink: await this.#outputs.previewSink(output.name),
        }
      }),
    )
    const refusing = refusingOutput(all, record)
    const explanations: OutputExplanation[] = []
    for (const one of all)
      explanations.push({
        name: one.output.name,
        ...(one.stats && { node: this.#node }),
        ...(await explainOutput(one, record, hasPayload, refusing, clock)),
      })
    return explanations
  }

  /** Undefined: it reads a stream whose definition is on another node. */
  #filtersOf({ name, filters, stream }: ConfiguredOutput): readonly string[] | undefined {
    if (stream === undefined) return filters
    const { hosted, configured } = this.#broker.destinations
    const address = this.#outputs.addressOf(name)
    return streamFilters(address, hosted.get(address)?.state.definition ?? configured.get(address))
  }

  async #durably(name: string, apply: () => void): Promise<void> {
    const { destinations } = this.#broker
    const addresses = destinations.partitions.addressesOf(this.#outputs.addressOf(name))
    const streams = addresses.flatMap((address) => destinations.hosted.get(address) ?? [])
    // A partition could otherwise pass from a node that has not got the change to one that already has.
    const isCopied = addresses.length > 1 && addresses.some((address) => destinations.directory.isCopied(address))
    if (isCopied || streams.some(({ life }) => !life.allows('serve')))
      throw new AdminProblem(409, 'moving', `the output ${name} is moving to another node; try again after the move`)
    refuseStalled(this.#broker.parts.store)
    apply()
    for (const stream of streams)
      await untilStored(this.#broker.parts, (done) => destinations.whenEffective(stream, done))
  }

  #hosted(name: string): HostedOutput {
    const output = this.#outputs.hosted.get(name)
    if (output !== undefined) return output
    if (!this.#outputs.configured.has(name)) throw missing('output', name)
    throw new AdminProblem(404, 'no-such-output', `the output ${name} is configured, but is not running`)
  }

  #configured(name: string): ConfiguredOutput {
    const output = this.#outputs.configured.get(name)
    if (output !== undefined) return output
    if (!this.#outputs.hosted.has(name)) throw missing('output', name)
    const advice = 'add it again to send its messages, or delete them with godwit outputs rm --delete-messages'
    throw new AdminProblem(409, 'removed', `the output ${name} is no longer in the configuration: ${advice}`)
  }
}

/** Joins the summaries of the partitions on two nodes. */
export function joinSummaries(a: OutputSummary, b: OutputSummary): OutputSummary {
  const newFields = joinNewFields([...(a.newFields ?? []), ...(b.newFields ?? [])])
  return { ...joinStats(a, b, ['lagSeconds', 'failingSeconds']), ...(newFields.length > 0 && { newFields }) }
}

export function joinRewindEffects(a: RewindEffect, b: RewindEffect): RewindEffect {
  const rows = a.repeatedRows !== undefined && { repeatedRows: a.repeatedRows + (b.repeatedRows ?? 0) }
  return { kind: a.kind, ...joinRewindCounts(a, b), ...rows }
}

function checkedStart(output: HostedOutput, given: StreamStart): StreamStart {
  const { end } = output
  const to = resolvedStart(given, end)
  if (typeof to === 'object' && 'offset' in to && output.stats().partitions !== undefined)
    throw malformed('to: each partition has its own offsets; specify a time, earliest or latest')
  if (typeof to === 'object' && 'offset' in to && to.offset > end)
    throw malformed(`to: the output ends at offset ${end}; use latest to skip all waiting messages`)
  return to
}

function summaryOf(stats: OutputStats, node: string): OutputSummary {
  const { name, kind, to, stream, state } = stats
  const warning = [stats.warning, absentWarning(name, stats.missingFields)].filter(Boolean).join('; ') || undefined
  // Without the suggestions, which are parts of payloads: the scope `read` gets this summary.
  const missingFields = (stats.missingFields ?? []).map((field) => pick(field, ['path', 'messages', 'isAbsent']))
  return {
    name,
    node,
    kind,
    to,
    filters: [...stats.filters],
    stream,
    state,
    lastError: stats.fullProblem ?? stats.problem,
    lastErrorSummary: stats.problem,
    warning,
    ...(missingFields.length > 0 && { missingFields }),
    failingSeconds: Math.floor(stats.failingMs / 1000),
    ...pick(stats, ['offset', 'lagMessages', 'lagBytes']),
    lagSeconds: Math.floor(stats.lagMs / 1000),
    ...pick(stats, ['maxBytes', 'isFull']),
    ...(stats.isStored && { isStored: true }),
    ...(stats.partitions && { partitions: stats.partitions }),
    ...pick(stats, ['sent', 'skipped', 'undecided', 'retries', 'deadLetters', 'expired', 'dropped']),
  }
}
