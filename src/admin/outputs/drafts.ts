import { api, type ApiCall } from '../../api/index.ts'
import {
  type DraftPreview,
  type DraftPreviewRequest,
  maxSamples,
  type StoredDefinition,
} from '../../api/stored-outputs.ts'
import type { Broker } from '../../broker/broker.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import type { OutputDefinition } from '../../outputs/definition.ts'
import { type TableReport, type TableRequest, TableRequestError } from '../../outputs/postgres/table-setup.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import { Preview, sampleRecord } from './preview.ts'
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

  async table(request: OutputDraft & TableRequest): Promise<TableReport> {
    const { setUpTable } = this.#compile(request)
    if (setUpTable === undefined) throw malformed('definition.connector: only PostgreSQL has tables')
    if (this.#tableRequests >= maxTableRequests)
      throw new AdminProblem(503, 'busy', 'too many tables are being checked: try again')
    this.#tableRequests++
    try {
      return await setUpTable(request, this.#broker.parts.clock)
    } catch (error) {
      const { message } = error as Error
      throw error instanceof TableRequestError ? malformed(message) : new AdminProblem(409, 'database', message)
    } finally {
      this.#tableRequests--
    }
  }

  #compile({ name, definition }: OutputDraft): OutputDefinition {
    const output = this.#store.compile(name, definition)
    if (typeof output === 'string') throw malformed(output)
    return output
  }
}

/** From all nodes, the oldest first. A payload that was cut would look malformed, and is left out. */
async function recentSamples(
  topic: string,
  tenant: string | undefined,
  call: ApiCall,
): Promise<DraftPreviewRequest['messages']> {
  const prefix = tenant === undefined ? '' : new TenantTopicPrefix(tenant).text
  const { nodes } = await call(api.topics.recent, { topic: prefix + topic, payload: true })
  return nodes
    .flatMap(({ values }) => values)
    .filter(({ payload, truncated }) => payload !== undefined && !truncated)
    .sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
    .slice(-maxSamples)
    .map(({ at, payload = '', encoding = 'utf8', properties, birthNote, qos, retain, client = '' }) => ({
      topic,
      at,
      payload,
      encoding,
      properties,
      birthNote,
      qos: qos as 0 | 1 | 2,
      retain,
      client,
      user: '',
    }))
}
