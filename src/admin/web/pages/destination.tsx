import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { DestinationKind } from '../../api/destination-settings.ts'
import type {
  GroupSummary,
  SourceDetails,
  EarlierPart,
  PartitionSummary,
  SourceSummary,
} from '../../api/destinations.ts'
import { declarationText } from '../../api/declaration-text.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { DestinationActions, positions } from '../components/destination-actions.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, ClientLink, Code, Facts, Loaded } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { SourceCharts } from '../components/history.tsx'
import { LettersLink } from '../components/letters.tsx'
import { StoredMessages } from '../components/stored-messages.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { atLeast, bytesText, filtersText, lacksMessages, offsetText, plural, withLocalZone } from '../format.ts'
import { useAnswer } from '../polling.ts'
import type { PageProps } from '../router.ts'

const consumerColumns: Column<SourceDetails['clients'][number]>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'Group', cell: (row) => row.group },
  { head: 'Node', cell: (row) => row.node },
  { head: 'In flight', cell: (row) => row.inFlight, right: true },
]

const bindingColumns: Column<NonNullable<SourceDetails['bindings']>[number]>[] = [
  { head: 'Exchange', cell: (row) => <Code text={row.exchange} /> },
  { head: 'Key', cell: (row) => <Code text={row.routingKey} /> },
  { head: 'Arguments', cell: (row) => <Code text={JSON.stringify(row.arguments)} /> },
]

const partitionColumns: Column<Partial<PartitionSummary>>[] = [
  { head: 'Partition', cell: (row) => String(row.partition) },
  { head: 'State', cell: (row) => <Badge state={row.state ?? 'unreachable'} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Messages', cell: (row) => row.messages, right: true },
  { head: 'Lag', cell: (row) => row.lag, right: true },
]

const earlierPartColumns: Column<EarlierPart>[] = [
  { head: 'Partition', cell: (row) => String(row.partition ?? 0) },
  { head: 'Node', cell: (row) => row.node },
  { head: 'Messages', cell: (row) => row.messages ?? <Badge state="unreachable" />, right: true },
]

const origins = { configuration: 'the configuration file', api: 'an operator', client: 'a client' }

/** One queue or stream. */
export function DestinationPage({ kind, query: { name = '' } }: PageProps & { kind: DestinationKind }): VNode {
  const routes = api[`${kind}s`]
  const address = `$${kind}/${name}`
  return (
    <Loaded from={useAnswer(routes.show, { name })}>
      {(destination) => (
        <>
          <Card
            title="Summary"
            actions={
              <>
                {kind === 'stream' && <Replay name={name} />}
                <DestinationActions kind={kind} of={destination} />
              </>
            }
          >
            <Summary kind={kind} {...destination} />
          </Card>
          {destination.partitions && (
            <Card title="Partitions">
              <Table
                columns={partitionColumns}
                rows={[...destination.partitions, ...(destination.unavailable ?? [])]}
              />
            </Card>
          )}
          {destination.earlierParts && (
            <Card title="Earlier parts, not included above">
              <Table columns={earlierPartColumns} rows={destination.earlierParts} />
            </Card>
          )}
          {destination.bindings && (
            <Card title="Bindings">
              <Table columns={bindingColumns} rows={destination.bindings}>
                No bindings.
              </Table>
            </Card>
          )}
          <SourceCharts kind={kind} name={name} />
          {kind === 'stream' && <Groups name={name} address={address} />}
          <Card title="Consumers">
            <Table columns={consumerColumns} rows={destination.clients}>
              No consumers. Subscribe to <Code text={address} />.
            </Table>
          </Card>
          <StoredMessages kind={kind} name={name} topic={destination.filter ?? address} />
        </>
      )}
    </Loaded>
  )
}

function Summary({ kind, amqp, ...destination }: SourceSummary & { kind: DestinationKind }): VNode {
  const facts = {
    State: <Badge state={destination.state} />,
    Node: destination.node,
    Filter: <Code text={filtersText(destination.filters ?? [destination.filter])} />,
    'Defined by': origins[destination.origin],
    ...(amqp && {
      AMQP: <Code text={declarationText(amqp, destination.hasOneCopy)} />,
      Arguments: <Code text={JSON.stringify(amqp.arguments)} />,
      ...(amqp.policy && { Policy: <Code text={JSON.stringify(amqp.policy)} /> }),
    }),
    Messages: atLeast(destination.messages, lacksMessages(destination)),
    Size: bytesText(destination.bytes),
    Received: destination.received,
    'Acknowledged since start or move': destination.acknowledged,
    'Redelivered since start or move': destination.redelivered,
    'Dead letters': <LettersLink kind={kind} of={destination} />,
  }
  return <Facts of={facts} />
}

function Replay({ name }: { name: string }): VNode {
  const run = async ({ client = '', since = '' }: Values): Promise<string> => {
    const { messages, problem } = await call(api.streams.replay, { name, client, since: withLocalZone(since) })
    if (problem !== undefined) throw new Error(`The replay stopped after ${plural(messages, 'message')}: ${problem}`)
    if (messages === 0)
      return `Nothing was replayed: no message from that position onward matches a subscription of ${client}.`
    return `Replayed ${plural(messages, 'message')} to ${client}.`
  }
  return (
    <Action
      label="Replay"
      question={`Sends a client the messages that match its subscriptions. ${positions}`}
      run={run}
    >
      <Field label="Client ID" name="client" required />
      <Field label="Position" name="since" defaultValue="earliest" required />
    </Action>
  )
}

/** The REST API accepts every name that Kafka does. */
function groupWarnings(group: string): string[] {
  if (group.trim() === '') return ['The name of this group consists only of spaces.']
  return /[/+#]/.test(group) ? ['MQTT clients cannot join this group, because its name contains /, + or #.'] : []
}

function Groups({ name, address }: { name: string; address: string }): VNode {
  const reset = {
    route: api.streams.resetGroup,
    danger: false,
    done: ({ group, offset, partitions }: GroupSummary): string =>
      partitions ? `${group} was moved in all partitions.` : `${group} resumes at offset ${offset}.`,
  }
  const requestOf = ({ group = '', to = '' }: Values) => ({ name, group, to: withLocalZone(to) })
  const columns: Column<GroupSummary>[] = [
    { head: 'Group', cell: (row) => row.group },
    { head: 'Members', cell: (row) => row.consumers, right: true },
    { head: 'Offset', cell: (row) => (row.partitions ?? [row]).map(offsetText).join(' '), right: true },
    { head: 'Lag', cell: (row) => atLeast(row.lag, row.missingPartitions !== undefined), right: true },
    {
      head: 'Actions',
      right: true,
      cell: ({ group }) => (
        <>
          <Destructive
            {...reset}
            label="Set offset"
            question={`Where should ${group} resume? ${positions}`}
            input={({ to }) => requestOf({ group, to })}
          >
            <Field label="Position" name="to" required />
          </Destructive>
          <Destructive
            label="Delete"
            question={`Delete the group ${group}? Its offset is lost.`}
            route={api.streams.deleteGroup}
            input={() => ({ name, group })}
            done={() => `The group ${group} was deleted.`}
          />
        </>
      ),
    },
  ]
  const add = (
    <Destructive
      {...reset}
      label="Add group"
      question={`If the group already exists, it moves to this position. ${positions}`}
      input={requestOf}
      warnings={({ group = '' }) => Promise.resolve(groupWarnings(group))}
    >
      <Field label="Group" name="group" required />
      <Field label="Position" name="to" defaultValue="earliest" required />
    </Destructive>
  )
  return (
    <Card title="Consumer groups" actions={add}>
      <PagedTable
        route={api.streams.groups}
        query={{ name, natural: true }}
        columns={columns}
        rowKey={(row) => row.group}
      >
        No groups. Subscribe to <Code text={`$share/GROUP/${address}`} />.
      </PagedTable>
    </Card>
  )
}
