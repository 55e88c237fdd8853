import { useRef, useState } from 'preact/hooks'
import { api, type InputOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { loadRetained, splitTenant, streamOf, type Value } from '../explorer/values.ts'
import { usePolling } from '../polling.ts'

type Sample = NonNullable<InputOf<typeof api.storedOutputs.preview>['messages']>[number]

interface Samples {
  /** The topic from the explorer, without its tenant. Empty: there is none. */
  readonly topic: string
  /** Dead letters, and then the other messages with the newest first. */
  readonly messages: Sample[]
  /** When the newest message has arrived. Undefined: there is none, or only a retained one, whose time is an estimate. */
  readonly newestAt?: string | undefined
}

const mostFilters = 4
const mostSamples = 20
const mostCharacters = 256 * 1024
/** They come first in the preview, which must also have room for the latest messages. */
const mostLetters = 3
const mostLetterBytes = 64 * 1024
const noSamples: Samples = { topic: '', messages: [] }

/**
 * The dead letters and the latest messages of an output, or else the messages of the first topic that matches a filter.
 * They stay until `renew` is called, so that the form does not change by itself.
 * @param filters with the prefix of their tenant
 * @param output undefined: no output has received the messages of these filters
 */
export function useSamples(
  filters: readonly string[],
  output: string | undefined,
): { samples?: Samples; error?: string; renew?: () => void } {
  // The search for letters may read thousands of them, so it is not repeated.
  const letters = useRef<Sample[]>(undefined)
  const { data, error } = usePolling(
    JSON.stringify([filters, output]),
    async () => {
      if (output === undefined) return ofFilters(filters)
      letters.current ??= await lettersOf(output).catch(() => [])
      return ofOutput(output, letters.current, filters)
    },
    'live',
  )
  const kept = useRef<Samples>(undefined)
  const [, render] = useState<Samples>()
  if (data && (!kept.current?.messages.length || kept.current.topic !== data.topic)) kept.current = data
  const hasNewer = data?.newestAt !== undefined && data.newestAt !== kept.current?.newestAt
  return { samples: kept.current, error, renew: hasNewer ? () => render((kept.current = data)) : undefined }
}

async function ofOutput(name: string, letters: readonly Sample[], filters: readonly string[]): Promise<Samples> {
  // The form also works while the node of the output does not answer.
  const { messages } = await call(api.storedOutputs.samples, { name }).catch(() => noSamples)
  const latest = messages[0] ? { topic: '', messages, newestAt: messages[0].at } : await ofFilters(filters)
  const isLetter = ({ at, topic, payload }: Sample): boolean =>
    letters.some((letter) => letter.at === at && letter.topic === topic && letter.payload === payload)
  return { ...latest, messages: limited([...letters, ...latest.messages.filter((one) => !isLetter(one))]) }
}

async function lettersOf(output: string): Promise<Sample[]> {
  const { items } = await call(api.deadLetters.list, { output, limit: mostLetters })
  const letters: Sample[] = []
  for (const { id, node, topic, bytes = 0 } of items) {
    if (topic === undefined || bytes > mostLetterBytes) continue
    const { payload, encoding, properties, qos, publisher, arrival } = await call(api.deadLetters.show, { id, node })
    const { retain, birthNote } = arrival ?? {}
    const at = arrival && new Date(arrival.atMs).toISOString()
    letters.push({ ...publisher, topic, payload, encoding, properties, at, retain, birthNote, qos: qos as 0 | 1 | 2 })
  }
  return letters
}

async function ofFilters(filters: readonly string[]): Promise<Samples> {
  let samples = noSamples
  for (const filter of filters.slice(0, mostFilters))
    if (samples.messages.length === 0) samples = await ofFilter(filter)
  return samples
}

async function ofFilter(filter: string): Promise<Samples> {
  const name = /[+#]/.test(filter) ? await firstTopic(filter) : filter
  if (!name) return noSamples
  const { nodes } = await call(api.topics.recent, { topic: name, payload: true })
  const recent = nodes.flatMap(({ values }) => values)
  const values: readonly Value[] = (recent.length > 0 ? recent : await earlierValues(name))
    .filter(({ payload, truncated }) => payload !== undefined && !truncated)
    .sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
    .reverse()
  const { topic } = splitTenant(name)
  const messages = values.map(({ payload, encoding, properties, at, client, qos, retain, birthNote }) => ({
    topic,
    payload,
    encoding,
    properties,
    at,
    client,
    retain,
    birthNote,
    qos: qos as 0 | 1 | 2,
  }))
  return { topic, messages: limited(messages), newestAt: values[0]?.number === undefined ? undefined : values[0].at }
}

/** As many as one request may have. */
function limited(messages: readonly Sample[]): Sample[] {
  let characters = 0
  return messages
    .slice(0, mostSamples)
    .filter(({ payload = '', birthNote = '' }) => (characters += payload.length + birthNote.length) <= mostCharacters)
}

async function firstTopic(filter: string): Promise<string | undefined> {
  const { items } = await call(api.topics.search, { text: filter, limit: 25 })
  return items.find(({ latest, retained }) => latest ?? retained)?.topic
}

async function earlierValues(name: string): Promise<readonly Value[]> {
  const { topic, tenant } = splitTenant(name)
  const stream = streamOf((await call(api.subscriptions.match, { topic, tenant })).items)
  const stored =
    stream === undefined ? [] : (await call(api.topics.stored, { name: stream, topic: name, payload: true })).values
  if (stored.length > 0) return stored
  const retained = await loadRetained(name, true)
  return retained ? [retained] : []
}
