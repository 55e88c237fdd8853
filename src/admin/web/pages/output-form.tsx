import type { VNode } from 'preact'
import { useRef } from 'preact/hooks'
import { api } from '../../api/index.ts'
import type { OutputSummary } from '../../api/outputs.ts'
import type { ConnectorSummary, OutputProposal, StoredDefinition, StoredOutput } from '../../api/stored-outputs.ts'
import { call } from '../api.ts'
import { Card, Loaded } from '../components/display.tsx'
import { splitTenant } from '../explorer/values.ts'
import { useKept } from '../kept.ts'
import { type Draft, draftOf, proposedDraft, type Target } from '../outputs/draft.ts'
import { checked, Editor, filtersOf, Settings } from '../outputs/editor.tsx'
import { useSamples } from '../outputs/samples.ts'
import { useDebounced, usePolling } from '../polling.ts'
import type { PageProps } from '../router.ts'

interface Known {
  readonly connectors: readonly ConnectorSummary[]
  readonly outputs: readonly OutputSummary[]
  readonly stored: StoredOutput | undefined
}

/** Changes the output `name`, or creates one, which is proposed if there is a `topic`. */
export function OutputForm({ query: { name, topic } }: PageProps): VNode {
  const known = useRef<Known>(undefined)
  const [wantsTopic, setWantsTopic] = useKept('wantsTopic', false)
  // Only the connectors are read again: a newer revision would hide that somebody else has changed the output.
  const { data, error } = usePolling('', async () => ({
    ...(known.current ?? {
      outputs: (await call(api.outputs.list, { limit: 1000 })).items,
      stored: name === undefined ? undefined : await call(api.storedOutputs.show, { name }),
    }),
    connectors: (await call(api.storedOutputs.connectors, {})).items,
  }))
  const isOpen = useRef(false)
  known.current = data ?? known.current
  // A failed request or a reload must not discard the input.
  isOpen.current ||= wantsTopic || name !== undefined || !!data?.connectors.length
  return (
    <Loaded from={known.current ? { data: known.current } : { error }}>
      {(all) =>
        isOpen.current ? <Drafting {...all} source={topic} /> : <NoConnector onTopic={() => setWantsTopic(true)} />
      }
    </Loaded>
  )
}

const connectorLines = `connectors:
  database:
    to: postgres://USER@HOST/DATABASE
    passwordFile: database.password`

function NoConnector({ onTopic }: { onTopic: () => void }): VNode {
  return (
    <Card title="Add a connector first" actions={<button onClick={onTopic}>Send to another topic instead</button>}>
      <p class="hint">
        Addresses and passwords stay in files. Add these lines to the configuration of every node, write the password
        into the file, give it the mode 600 (<code>chmod 600 database.password</code>), and run{' '}
        <code>godwit config reload</code>. This page then continues automatically.
        <code class="lines">{connectorLines}</code>
      </p>
      <p class="hint">
        The address can also begin with <code>https://</code>, <code>influxdb://</code>, <code>kafka://</code> or{' '}
        <code>mqtt://</code>.
      </p>
    </Card>
  )
}

/** @param source the topic from the explorer, with the prefix of its tenant */
function Drafting({ connectors, outputs, stored, source }: Known & { source: string | undefined }): VNode {
  const first = connectors.find(({ kind }) => kind === 'postgres') ?? connectors[0]
  const [target, setTarget] = useKept<Target>('target', { kind: first?.kind ?? 'topic', connector: first?.name })
  // The draft of an earlier revision would undo somebody else's change.
  const [edited, setEdited] = useKept(
    `draft ${stored?.revision}`,
    stored && draftOf(stored.name, stored.kind, stored.definition),
  )
  const filters = source ? [source] : edited ? sampledFilters(edited, stored) : []
  const keepsFilters = stored && prefixedFilters(stored.definition).every((filter) => filters.includes(filter))
  const sampled = useSamples(filters, keepsFilters ? stored.name : undefined)
  const { samples } = sampled
  const { topic, tenant } = splitTenant(source ?? '')
  const request = { topic: samples?.topic || topic, tenant, messages: samples?.messages ?? [] }
  const mayAsk = !stored && request.topic !== '' && (samples !== undefined || sampled.error !== undefined)
  const answer = useDebounced(api.storedOutputs.propose, mayAsk ? request : undefined)
  // A failed request must not discard the input.
  const latest = useRef<OutputProposal>(undefined)
  latest.current = answer.data ?? latest.current
  if (source && !stored && !latest.current) return <Loaded from={{ error: answer.error }}>{() => null}</Loaded>
  const proposal = latest.current ?? blankProposal
  const name = unusedName(proposal.name, new Set(outputs.map((output) => output.name)))
  const proposed = proposedDraft({ ...proposal, name }, target, tenant)
  const draft = edited ?? proposed
  const onTarget = (chosen: Target): void => {
    setTarget(chosen)
    if (!edited) return
    // Proposed columns need their list, which is not proposed for the kinds without columns.
    const { each = '' } = (
      !stored && edited.maps['fields'] === proposal.fields && edited.texts['each'] === proposed.texts['each']
        ? proposedDraft(proposal, chosen)
        : edited
    ).texts
    setEdited({ ...edited, ...chosen, texts: { ...edited.texts, each } })
  }
  const proposeAgain = (): void => {
    const { each = '', timestamp = '' } = proposed.texts
    setEdited({ ...draft, maps: proposed.maps, texts: { ...draft.texts, each, timestamp } })
  }
  const mayPropose =
    !stored && edited && samples?.messages[0] && !answer.isPending && /postgres|influxdb/.test(draft.kind)
  const removed = outputs.find((output) => !stored && output.name === draft.name && output.state === 'removed')
  const shared = { draft, stored, onChange: setEdited }
  return (
    <>
      <Settings
        {...shared}
        connectors={connectors}
        onTarget={onTarget}
        onPropose={mayPropose ? proposeAgain : undefined}
      />
      <Editor key={draft.kind} {...shared} sampled={sampled} removed={removed} />
    </>
  )
}

/** For a form that is opened without a topic. */
const blankProposal: OutputProposal = {
  name: 'messages',
  filters: [],
  time: 'time',
  tags: [{ name: 'topic', expression: 'topic', type: 'text' }],
  fields: [{ name: 'payload', expression: 'payload', type: 'jsonb' }],
}

function unusedName(name: string, taken: ReadonlySet<string>): string {
  let unused = name
  for (let count = 2; taken.has(unused); count++) unused = `${name}_${count}`
  return unused
}

function sampledFilters(draft: Draft, stored: StoredOutput | undefined): string[] {
  const { definition = {} } = checked({ ...draft, maps: {} }, stored)
  return prefixedFilters(definition)
}

function prefixedFilters(definition: StoredDefinition): string[] {
  const prefix = typeof definition.tenant === 'string' ? `$tenant/${definition.tenant}/` : ''
  return filtersOf(definition).flatMap((filter) => (typeof filter === 'string' ? prefix + filter : []))
}
