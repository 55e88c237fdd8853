import type { ApiCall } from '../api/index.ts'
import {
  type DraftPreview,
  type DraftPreviewRequest,
  type DraftTable,
  type OutputProposal,
  type ProposalRequest,
  type StoredDefinition,
} from '../api/stored-outputs.ts'
import type { Broker } from '../../broker/broker.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'
import { type TableReport, type TableRequest, TableRequestError } from '../../outputs/postgres/table-setup.ts'
import { proposeOutput } from '../../outputs/proposal/output.ts'
import { type Samples, samplesOf } from '../../outputs/proposal/samples.ts'
import { proposeSource } from '../../outputs/proposal/topic.ts'
import type { ProposedTypes } from '../../outputs/proposal/types.ts'
import { inSlices } from '../../base/util/steps.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import { Preview, sampleRecord } from './preview.ts'
import { type DraftSample, filterSamples, outputSamples, prefixOf, recentSamples } from './samples.ts'
import type { OutputStore } from './store.ts'

/** The most that a preview shows for one message. */
const shown = { rows: 100, characters: 128 * 1024 }
/** Each has a connection to a database. */
const maxTableRequests = 4

interface OutputDraft {
  readonly name: string
  readonly definition: StoredDefinition
}

/** Tries out definitions that are not saved. Methods throw an `AdminProblem`. */
export class OutputDrafts {
  readonly #broker: Broker
  readonly #store: OutputStore
  #tableRequests = 0

  constructor(broker: Broker, store: OutputStore) {
    this.#broker = broker
    this.#store = store
  }

  async preview(request: DraftPreviewRequest, call: ApiCall): Promise<DraftPreview> {
    const { host, limits, clock, formats } = this.#broker.parts
    const output = this.#compile(request)
    const sink = (await output.loadSink())({ host, broker: undefined })
    const recent = request.topic === undefined ? [] : await recentSamples(request.topic, output.tenant, call)
    const messages: DraftPreview['messages'] = []
    for (const sample of [...request.messages, ...recent]) {
      const one = new Preview(output, sink, clock)
      const atMs = sample.at === undefined ? clock.wall() : Date.parse(sample.at)
      await one.addSample(sampleRecord(sample, output.tenant, limits, atMs, formats), output.filters)
      const { messages: outcomes, preview: all } = await one.read()
      let characters = 0
      const preview = all.slice(0, shown.rows).filter(({ length }) => (characters += length) <= shown.characters)
      messages.push({ ...outcomes[0]!, preview, total: all.length })
    }
    return { messages }
  }

  async propose({ topic, tenant, messages }: ProposalRequest, call: ApiCall): Promise<OutputProposal> {
    const { clock } = this.#broker.parts
    const samples = this.#samplesOf(messages, [topic], tenant)
    const source = proposeSource(topic, samples.format?.name === 'sparkplug')
    const found = samples.records.length === 0 ? [] : await filterSamples(source.filters, tenant, call)
    const ofOtherTopics = found.filter((sample) => sample.topic !== topic)
    const others = this.#samplesOf(ofOtherTopics, [], tenant)
    return inSlices(proposeOutput(source, samples, others.records, clock.wall()), clock)
  }

  async table(
    request: OutputDraft & TableRequest,
    call: ApiCall,
  ): Promise<TableReport & Pick<DraftTable, 'types' | 'untyped'>> {
    const output = this.#compile(request)
    const { setUpTable } = output
    if (setUpTable === undefined) throw malformed('definition.connector: tables require a PostgreSQL connector')
    if (this.#tableRequests >= maxTableRequests)
      throw new AdminProblem(503, 'busy', 'too many tables are being checked: try again')
    this.#tableRequests++
    try {
      const given = request.types ?? {}
      const open = Object.keys(request.definition.columns ?? {}).filter((name) => !Object.hasOwn(given, name))
      const proposed: ProposedTypes = open.length === 0 ? new Map() : await this.#proposeTypes(output, call)
      const types = Object.fromEntries(open.map((name) => [name, proposed.get(name) ?? 'jsonb']))
      const report = await setUpTable({ ...request, types: { ...types, ...given } }, this.#broker.parts.clock)
      if (report.statement === undefined || open.length === 0) return report
      const untyped = open.filter((name) => !proposed.has(name) && (report.missingColumns?.includes(name) ?? true))
      return { ...report, types, untyped }
    } catch (error) {
      const { message } = error as Error
      throw error instanceof TableRequestError ? malformed(message) : new AdminProblem(409, 'database', message)
    } finally {
      this.#tableRequests--
    }
  }

  async #proposeTypes(
    { name, proposeTypes, filters, tenant }: OutputDefinition,
    call: ApiCall,
  ): Promise<ProposedTypes> {
    if (proposeTypes === undefined) return new Map()
    const { clock } = this.#broker.parts
    const written = filters.map((filter) => filter.slice(prefixOf(tenant).length))
    const messages = [...(await outputSamples(name, written, call)), ...(await filterSamples(written, tenant, call))]
    const samples = this.#samplesOf(messages, written, tenant)
    return inSlices(proposeTypes(samples, clock.wall()), clock)
  }

  /** @param filters without the prefix of the tenant */
  #samplesOf(messages: readonly DraftSample[], filters: readonly string[], tenant: string | undefined): Samples {
    const { limits, clock, formats } = this.#broker.parts
    const records = messages.map((sample) => sampleRecord(sample, tenant, limits, clock.wall(), formats))
    const prefixed = filters.map((filter) => prefixOf(tenant) + filter)
    return samplesOf(records, prefixed, formats)
  }

  #compile({ name, definition }: OutputDraft): OutputDefinition {
    const output = this.#store.compile(name, definition)
    if (typeof output === 'string') throw malformed(output)
    return output
  }
}
