import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { SourceSummary } from '../../api/destinations.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api, pagesOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { createDestination } from '../components/destination-actions.tsx'
import { Card, Loaded, Notices, TopicLink } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { PayloadText } from '../components/payload-text.tsx'
import { type Column, Table } from '../components/table.tsx'
import { bytesText, filtersText, time } from '../format.ts'
import { useScope } from '../login.tsx'
import { type Polled, settled } from '../polling.ts'
import { linkTo } from '../router.ts'
import { continueSearch, type FoundMessage, type MessageSearch, newSearch } from './message-search.ts'

interface Result extends MessageSearch {
  /** A stream can have messages of the device. */
  readonly hasStreams: boolean
  /** For a new stream. No known stream has this name. */
  readonly freeName: string
  /** Nodes whose streams are not known. */
  readonly unreachable: readonly string[]
}

/** A search is costly, so it runs when the page opens and on request, and is not repeated as other requests are. */
export function LastMessages({ device }: { device: DeviceItem }): VNode {
  const payload = useScope('inspect')
  const [found, setFound] = useState<Polled<Result> & { isBusy?: true }>({})
  const { data, isBusy } = found
  const search = (earlier?: Result): void => {
    setFound({ data, isBusy: true })
    void settled(searchRound(device, payload, earlier)).then(setFound)
  }
  useEffect(() => search(), [])
  const columns: Column<FoundMessage>[] = [
    { head: 'Time', cell: (row) => time(row.at) },
    { head: 'Topic', cell: (row) => <TopicLink topic={row.topic} tenant={device.tenant} /> },
    payload
      ? { head: 'Payload', cell: (row) => <PayloadText of={row} /> }
      : { head: 'Size', cell: (row) => bytesText(row.bytes) },
    { head: 'Publisher', cell: (row) => row.publisher?.client },
    { head: 'Stream', cell: ({ stream }) => <a href={linkTo('stream', { name: stream })}>{stream}</a> },
  ]
  const actions = (
    <>
      {data && mayLackStream(device, data) && (
        <OfferStream device={device} freeName={data.freeName} onCreated={() => search()} />
      )}
      {data && data.pending.length > 0 && (
        <button aria-busy={isBusy} onClick={() => isBusy || search(data)}>
          Search further
        </button>
      )}
      <button aria-busy={isBusy} onClick={() => isBusy || search()}>
        Refresh
      </button>
    </>
  )
  return (
    <Card title="Last messages" actions={actions}>
      <Loaded from={found}>
        {(result) => (
          <>
            <Notices texts={gapsOf(result)} />
            <Table columns={columns} rows={result.messages}>
              {result.hasStreams
                ? 'No messages from this device were found. A stream holds only messages that arrived after it was created, within its limits.'
                : 'No stream stores messages from this device. Create one to see them here from now on.'}
            </Table>
          </>
        )}
      </Loaded>
    </Card>
  )
}

async function searchRound(device: DeviceItem, payload: boolean, earlier: Result | undefined): Promise<Result> {
  const start = earlier ?? (await findStreams(device))
  return { ...start, ...(await continueSearch(start, (query) => call(api.streams.peek, { ...query, payload }))) }
}

async function findStreams(device: DeviceItem): Promise<Result> {
  const streams: SourceSummary[] = []
  let unreachable: readonly string[] = []
  for await (const page of pagesOf((cursor?: string) => call(api.streams.list, { limit: 1000, cursor }))) {
    streams.push(...page.items)
    unreachable = page.unreachable ?? unreachable
  }
  const search = newSearch(device, streams)
  return {
    ...search,
    hasStreams: search.pending.length > 0,
    freeName: freeNameAmong(streams, device.tenant),
    unreachable,
  }
}

function freeNameAmong(streams: readonly SourceSummary[], tenant: string | undefined): string {
  const taken = new Set(streams.map(({ name }) => name))
  let name = 'device-messages'
  for (let number = 2; taken.has(fullNameOf(name, tenant)); number++) name = `device-messages-${number}`
  return name
}

function fullNameOf(name: string, tenant: string | undefined): string {
  return tenant === undefined ? name : `${name}@${tenant}`
}

/** The topics of a client are not known, so only a message of it shows that a stream takes them. */
function mayLackStream({ topics }: DeviceItem, { hasStreams, messages }: Result): boolean {
  return topics ? !hasStreams : messages.length === 0
}

function gapsOf({ pending, lacksPublishers, problems }: MessageSearch): string[] {
  const gaps = [...problems]
  if (pending.length > 0) gaps.push('The streams have been only partly searched so far.')
  if (lacksPublishers) gaps.push('Messages without a recorded publisher are omitted.')
  return gaps
}

function OfferStream({
  device: { id, tenant, topics = [] },
  freeName,
  onCreated,
}: {
  device: DeviceItem
  freeName: string
  onCreated: () => void
}): VNode {
  const run = async ({ name = '', ...settings }: Values): Promise<string> => {
    const fullName = fullNameOf(name, tenant)
    await createDestination('stream', fullName, settings)
    onCreated()
    return `The stream ${fullName} was created.`
  }
  // One stream serves all devices of a pattern.
  const filters = topics.map((topic) =>
    topic
      .split('/')
      .map((level) => (level === id ? '+' : level))
      .join('/'),
  )
  const question =
    'The stream stores new messages that match its filter. When it reaches either limit, it deletes the oldest ones.'
  return (
    <Action label="Create stream" question={question} run={run}>
      <Field label="Name" name="name" defaultValue={freeName} required />
      <Field
        label="Topic filter"
        name="filter"
        defaultValue={filtersText(filters)}
        placeholder="e.g. devices/#"
        required
      />
      <div class="pairs">
        <Field label="Max size" name="maxBytes" defaultValue="100M" required />
        <Field label="Keep messages for" name="maxAge" defaultValue="30d" />
      </div>
    </Action>
  )
}
