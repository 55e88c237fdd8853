import type { VNode } from 'preact'
import type { CommandItem, DeviceCommand, RecipientItem } from '../../api/commands.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
import { formatDuration } from '../../api/units.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { distinctAlarms } from '../components/alarms.tsx'
import { Badge, Card, Code, Facts, Loaded } from '../components/display.tsx'
import { Incomplete, SendCommand } from '../components/send-command.tsx'
import { StateBar } from '../components/state-bar.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { many, number, payloadText, time, visible, words } from '../format.ts'
import { useLive } from '../live.tsx'
import { useAnswer } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'

type Status = RecipientItem['status']

const meanings: Readonly<Record<Status, string>> = {
  succeeded: 'confirmed by the device',
  failed: 'error or no response',
  unconfirmed: 'outcome not known',
  delivered: 'answer outstanding',
  sent: 'receipt not confirmed',
  waiting: 'still to be sent',
  'not-sent': 'never got the command',
}

const statuses = Object.keys(meanings) as readonly Status[]

const commandColumns: Column<CommandItem>[] = [
  { head: 'Topic', cell: commandLink },
  { head: 'Selection', cell: (row) => visible(row.selection, 80) },
  { head: 'Sender', cell: (row) => row.sender, wide: true },
  { head: 'Created', cell: (row) => time(row.created) },
  { head: 'State', cell: stateOf },
  { head: 'Status', cell: statusCounts },
  { head: 'Devices', cell: (row) => row.total, right: true, wide: true },
]

const recipientColumns: Column<RecipientItem>[] = [
  { head: 'Device', cell: deviceLink },
  { head: 'Status', cell: (row) => <Badge state={row.status} /> },
  { head: 'Since', cell: (row) => time(row.since) },
  { head: 'Why', cell: (row) => row.problem ?? row.detail },
]

const answerColumn: Column<RecipientItem> = {
  head: 'Answer',
  cell: ({ answer }) => answer && <Code text={payloadText(answer)} />,
}

const deviceColumns: Column<DeviceCommand>[] = [
  { head: 'Topic', cell: (row) => commandLink(row.command) },
  { head: 'Sender', cell: (row) => row.command.sender },
  { head: 'Created', cell: (row) => time(row.command.created) },
  { head: 'Status', cell: (row) => <Badge state={row.status} /> },
  { head: 'Why', cell: (row) => row.problem ?? row.detail },
  answerColumn,
]

export function DeviceCommands({ device: { id, user = '', tenant = '' } }: { device: DeviceItem }): VNode {
  return (
    <Card title="Open and recent commands">
      <PagedTable route={api.commands.ofDevice} query={{ id, user, tenant }} columns={deviceColumns}>
        No commands for this device.
      </PagedTable>
    </Card>
  )
}

export function Commands(): VNode {
  const devices = <a href={linkTo('devices')}>Select devices</a>
  return (
    <Card title="Open and recent commands" actions={devices}>
      <PagedTable route={api.commands.list} columns={commandColumns} rowKey={({ id }) => id}>
        No commands. To send one, search under Devices, and choose Send command.
      </PagedTable>
    </Card>
  )
}

export function Command({ query }: PageProps): VNode {
  const { id = '' } = query
  const status = statuses.find((name) => name === query.status)
  return (
    <Loaded from={useAnswer(api.commands.show, { id })}>
      {(command) => (
        <>
          <Summary command={command} />
          <Card title="Status" actions={<span class="total">{countsText(command.reasons)}</span>}>
            <StateBar
              meanings={meanings}
              counts={{ total: command.total, states: command.statuses }}
              linkOf={(status) => linkTo('command', { id, status })}
              current={status ?? 'all'}
            />
          </Card>
          <Card title={status ? `Recipients: ${words(status)}` : 'Recipients'}>
            <PagedTable
              route={api.commands.devices}
              query={{ id, status }}
              columns={command.answer ? [...recipientColumns, answerColumn] : recipientColumns}
            >
              No recipient has this status.
            </PagedTable>
          </Card>
        </>
      )}
    </Loaded>
  )
}

function Summary({ command }: { command: CommandItem }): VNode {
  const { id, results, answerTopic, answerIf, succeedsIf, devicesPerMinute, stopAfterFailures, cancelled, stopped } =
    command
  const hasAlarm = distinctAlarms(useLive().sample ?? { nodes: [] }).some(({ names }) => names?.command === id)
  const actions = (
    <>
      {command.statuses['not-sent'] > 0 && (
        <SendCommand
          label="Send to the remaining"
          to={{ remainingIn: id }}
          whom="the devices to which this command was never sent"
          earlier={command}
        />
      )}
      {command.statuses.failed > 0 && (
        <SendCommand
          label="Send again"
          to={{ failedIn: id }}
          whom="the devices for which this command has failed, and any to which it was not sent. Those with the reason 'no answer' or 'no acknowledgement' may have carried it out already"
          earlier={command}
        />
      )}
      {hasAlarm && (
        <Action
          label="End the alarm"
          scope="command"
          question="End the alarm of this roll-out? You can still send to the remaining devices."
          run={() => call(api.commands.cancel, { id }).then(() => 'The alarm was ended.')}
        />
      )}
      {!command.finished && cancelled === null && (
        <Action
          label="Cancel command"
          submit="Stop sending"
          scope="command"
          danger
          question={`Cancel the command for ${many(results.open, 'open recipient')}? A device that already has it can still carry it out.`}
          run={() => call(api.commands.cancel, { id }).then(() => 'The command was cancelled.')}
        />
      )}
    </>
  )
  const facts = {
    State: stateOf(command),
    Status: statusCounts(command),
    Selection: command.selection,
    Topic: <Code text={command.topic} />,
    // The API leaves out the payload for the scope `read`.
    ...(command.payload !== undefined && { Payload: <Code text={payloadText(command)} /> }),
    Sender: command.sender,
    Created: time(command.created),
    ...(cancelled === null
      ? { Expires: time(command.expires) }
      : { [stopped ? 'Stopped' : 'Cancelled']: time(cancelled) }),
    ...(answerTopic !== undefined && { 'Answer topic': <Code text={answerTopic} /> }),
    ...(answerIf !== undefined && { 'Answer if': <Code text={answerIf} /> }),
    ...(succeedsIf !== undefined && { 'Succeeds if': <Code text={succeedsIf} /> }),
    ...(command.answerWithin !== undefined && { 'Answer within': formatDuration(command.answerWithin) }),
    ...(stopAfterFailures !== undefined && { 'Stop after failures': stopAfterFailures }),
    ...(devicesPerMinute !== undefined && { 'Devices per minute': devicesPerMinute }),
  }
  return (
    <Card title="Command" actions={actions}>
      {stopped && <p class="notice bad">The roll-out has stopped itself, because too many devices have failed.</p>}
      <Incomplete sentences={command.incomplete} />
      <Facts of={facts} />
    </Card>
  )
}

function statusCounts({ statuses: counts }: CommandItem): VNode {
  return (
    <span class="badges">
      {statuses
        .filter((status) => counts[status] > 0)
        .map((status) => (
          <Badge key={status} state={status} count={counts[status]} />
        ))}
    </span>
  )
}

function commandLink({ id, topic }: CommandItem): VNode {
  return <a href={linkTo('command', { id })}>{visible(topic, 120)}</a>
}

function stateOf({ stopped, cancelled, finished }: CommandItem): VNode {
  if (stopped) return <Badge state="stopped" />
  return <Badge state={cancelled !== null ? 'cancelled' : finished ? 'finished' : 'open'} />
}

/** Such as "480 offline, 5 rate". A line does not break after a number. */
function countsText(counts: Readonly<Partial<Record<string, number>>>): string {
  return Object.entries(counts)
    .flatMap(([name, count]) => (count ? [`${number(count)}\u00a0${words(name)}`] : []))
    .join(', ')
}

/** A user that had never connected is a recipient under its name, and its device can have another id by now. */
function deviceLink({ id, user, tenant }: RecipientItem): VNode {
  return <a href={linkTo('device', { id: id === user ? undefined : id, user, tenant })}>{visible(id, 120)}</a>
}
