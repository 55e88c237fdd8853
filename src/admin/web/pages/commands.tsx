import type { VNode } from 'preact'
import type { CommandItem, DeviceCommand, RecipientItem } from '../../api/commands.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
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

type RecipientState = RecipientItem['state']

const meanings: Readonly<Record<RecipientState, string>> = {
  answered: 'answer received',
  acknowledged: 'receipt confirmed',
  sent: 'not confirmed',
  waiting: 'not sent yet',
  expired: 'not confirmed in time',
  refused: 'cannot be delivered',
  cancelled: 'no longer sent',
}

const commandColumns: Column<CommandItem>[] = [
  { head: 'Topic', cell: commandLink },
  { head: 'Selection', cell: (row) => visible(row.selection, 80) },
  { head: 'Sender', cell: (row) => row.sender, wide: true },
  { head: 'Created', cell: (row) => time(row.created) },
  { head: 'State', cell: stateOf },
  { head: 'Results', cell: (row) => countsText(row.results) },
  { head: 'Devices', cell: (row) => row.total, right: true, wide: true },
]

const recipientColumns: Column<RecipientItem>[] = [
  { head: 'Device', cell: deviceLink },
  { head: 'State', cell: (row) => row.state },
  { head: 'Result', cell: (row) => <Badge state={row.result} /> },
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
  { head: 'State', cell: (row) => row.state },
  { head: 'Result', cell: (row) => <Badge state={row.result} /> },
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
  const state = (Object.keys(meanings) as RecipientState[]).find((name) => name === query.state)
  const result = query.result === 'failed' ? query.result : undefined
  const withoutRemaining = result && query.withoutRemaining ? true : undefined
  const filter = state ?? result
  return (
    <Loaded from={useAnswer(api.commands.show, { id })}>
      {(command) => (
        <>
          <Summary command={command} />
          <Card title="States" actions={<span class="total">{countsText(command.reasons)}</span>}>
            <Incomplete sentences={caveatsOf(command)} />
            <StateBar
              meanings={meanings}
              counts={command}
              linkOf={(state) => linkTo('command', { id, state })}
              current={filter ?? 'all'}
            />
          </Card>
          <Card
            title={filter ? `Recipients: ${filter}${withoutRemaining ? ', without the remaining' : ''}` : 'Recipients'}
            actions={
              command.results.failed > 0 &&
              !result && (
                <a
                  href={linkTo('command', {
                    id,
                    result: 'failed',
                    withoutRemaining: command.stopped ? 'true' : undefined,
                  })}
                >
                  Show those that failed
                </a>
              )
            }
          >
            <PagedTable
              route={api.commands.devices}
              query={{ id, state, result, withoutRemaining }}
              columns={command.answer ? [...recipientColumns, answerColumn] : recipientColumns}
            >
              No recipient is in this state.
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
      {command.states.cancelled > 0 && (
        <SendCommand
          label="Send to the remaining"
          to={{ remainingIn: id }}
          whom="the devices to which this command was never sent"
          earlier={command}
        />
      )}
      {results.failed > 0 && (
        <SendCommand
          label="Send again"
          to={{ failedIn: id }}
          whom="the devices for which this command has failed. Those with the reason 'no answer' or 'no acknowledgement' may have carried it out already"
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
    Results: countsText(results),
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

/** The bar shows these recipients in the colours of a success. */
function caveatsOf({ reasons }: CommandItem): string[] {
  const { 'error-answer': errors, 'gateway-acknowledged': byGateway } = reasons
  return [
    ...(errors ? [`${many(errors, 'device')} answered with an error.`] : []),
    ...(byGateway ? [`For ${many(byGateway, 'device')}, only the gateway has confirmed the receipt.`] : []),
  ]
}

function commandLink({ id, topic }: CommandItem): VNode {
  return <a href={linkTo('command', { id })}>{visible(topic, 120)}</a>
}

function stateOf({ stopped, cancelled, finished }: CommandItem): VNode {
  if (stopped) return <Badge state="stopped" />
  return <Badge state={cancelled !== null ? 'cancelled' : finished ? 'finished' : 'open'} />
}

/** Such as "480 succeeded, 5 failed". A line does not break after a number. */
function countsText(counts: Readonly<Partial<Record<string, number>>>): string {
  return Object.entries(counts)
    .flatMap(([name, count]) => (count ? [`${number(count)}\u00a0${words(name)}`] : []))
    .join(', ')
}

/** A user that had never connected is a recipient under its name, and its device can have another id by now. */
function deviceLink({ id, user, tenant }: RecipientItem): VNode {
  return <a href={linkTo('device', { id: id === user ? undefined : id, user, tenant })}>{visible(id, 120)}</a>
}
