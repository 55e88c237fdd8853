import type { VNode } from 'preact'
import type { CommandItem, RecipientItem } from '../../api/commands.ts'
import { api } from '../../api/index.ts'
import { formatDuration } from '../../api/units.ts'
import { call } from '../api.ts'
import { Stages } from '../commands/stages.tsx'
import { Action } from '../components/action.tsx'
import { distinctAlarms } from '../components/alarms.tsx'
import { Badge, Card, Code, Facts, Loaded } from '../components/display.tsx'
import { Incomplete, SendCommand } from '../components/send-command.tsx'
import { StateBar } from '../components/state-bar.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { number, payloadText, plural, time, visible, words } from '../format.ts'
import { useLive } from '../live.tsx'
import { useAnswer } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'
import { answerColumns, meanings, stateOf, statusCounts, statuses } from './commands.tsx'

const recipientColumns: Column<RecipientItem>[] = [
  { head: 'Device', cell: deviceLink, nowrap: true },
  { head: 'Status', cell: (row) => <Badge state={row.status} /> },
  { head: 'Since', cell: (row) => time(row.since) },
  { head: 'Reason', cell: (row) => row.problem ?? row.detail },
]

/** `id` in the address can also be the name of the command. */
export function Command({ query }: PageProps): VNode {
  const id = query.id ?? query.name ?? ''
  const status = statuses.find((name) => name === query.status)
  return (
    <Loaded from={useAnswer(api.commands.show, { id })}>
      {(command) => (
        <>
          <Summary command={command} />
          <Stages command={command} />
          <Card title="Status" actions={<span class="total">{reasonsText(command)}</span>}>
            <StateBar
              meanings={meanings}
              counts={{ total: command.total, states: command.statuses }}
              linkOf={(status) => linkTo('command', { id: command.id, name: command.name, status })}
              current={status ?? 'all'}
            />
          </Card>
          <Card title={status ? `Recipients: ${words(status)}` : 'Recipients'}>
            <PagedTable
              route={api.commands.devices}
              query={{ id: command.id, status }}
              columns={command.answer ? [...recipientColumns, ...answerColumns] : recipientColumns}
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
  const { name, failsIf, maxInProgress, paused, resumable } = command
  const isOpen = !command.finished && cancelled === null
  const hasAlarm = distinctAlarms(useLive().sample ?? { nodes: [] }).some(({ names }) => names?.command === id)
  const actions = (
    <>
      {resumable && (
        <Action
          label="Resume"
          scope="command"
          primary
          question={
            stopped
              ? `This rollout stopped after ${plural(command.statuses.failed, 'failure')}. Resume it with the same settings? Failed devices are not retried.`
              : paused
                ? 'Resume sending to the remaining devices?'
                : 'Continue without waiting for the devices whose outcome is unknown? The update may have broken them.'
          }
          run={() => call(api.commands.resume, { id }).then(() => 'The command was resumed.')}
        />
      )}
      {isOpen && !paused && command.statuses.waiting > 0 && (
        <Action
          label="Pause"
          scope="command"
          question="Pause sending? Devices that already have the command continue, and their results still count. For the other devices, later commands on the same topic wait until you resume or cancel this one."
          run={() => call(api.commands.pause, { id }).then(() => 'The command was paused.')}
        />
      )}
      {(command.statuses['not-sent'] > 0 || command.reasons.restored !== undefined) && (
        <SendCommand
          label="Send to remaining devices"
          to={{ remainingIn: id }}
          whom={
            command.reasons.restored
              ? 'the devices that this command had not reached at the time of the backup. They may have received it since'
              : 'the devices to which this command was never sent'
          }
          earlier={command}
        />
      )}
      {command.statuses.failed > 0 && (
        <SendCommand
          label="Send again"
          to={{ failedIn: id }}
          whom="the devices on which this command failed, and any to which it was not sent. Those with the reason 'no answer' or 'no acknowledgement' may have executed it already"
          earlier={command}
        />
      )}
      {stopped && resumable && (
        <Action
          label="End rollout"
          scope="command"
          danger
          question="End this rollout and clear its alarm? It cannot be resumed afterwards."
          run={() => call(api.commands.cancel, { id }).then(() => 'The rollout was ended.')}
        />
      )}
      {hasAlarm && !isOpen && !resumable && (
        <Action
          label="Clear alarm"
          scope="command"
          question="Clear the alarm for this rollout? You can still send to the remaining devices."
          run={() => call(api.commands.cancel, { id }).then(() => 'The alarm was cleared.')}
        />
      )}
      {isOpen && (
        <Action
          label="Cancel command"
          submit="Stop sending"
          scope="command"
          danger
          question={`Cancel the command for ${plural(results.open, 'open recipient')}? A device that already has it can still execute it.`}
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
    ...(name !== undefined && { Name: name }),
    ID: <Code text={id} />,
    Sender: command.sender,
    Created: time(command.created),
    ...(cancelled === null
      ? { Expires: time(command.expires) }
      : { [stopped ? 'Stopped' : 'Cancelled']: time(cancelled) }),
    ...(answerTopic !== undefined && { 'Answer topic': <Code text={answerTopic} /> }),
    ...(answerIf !== undefined && { 'Answer if': <Code text={answerIf} /> }),
    ...(succeedsIf !== undefined && { 'Succeeds if': <Code text={succeedsIf} /> }),
    ...(failsIf !== undefined && { 'Fails if': <Code text={failsIf} /> }),
    ...(command.answerWithin !== undefined && { 'Answer within': formatDuration(command.answerWithin) }),
    ...(stopAfterFailures !== undefined && { 'Stop after failures': stopAfterFailures }),
    ...(maxInProgress !== undefined && { 'Max in progress': maxInProgress }),
    ...(devicesPerMinute !== undefined && { 'Devices per minute': devicesPerMinute }),
  }
  return (
    <Card title="Command" actions={!command.readOnly && actions}>
      {stopped && (
        <p class="notice bad">
          The rollout stopped automatically because it reached its failure limit.
          {resumable && ' Check the failed devices before you resume it.'}
        </p>
      )}
      {isOpen && resumable && !paused && (
        <p class="notice warn">
          The rollout is waiting, because failures and devices with an unknown outcome have reached its failure limit.
        </p>
      )}
      {isOpen && paused && (
        <p class="notice warn">Sending is paused. The command still expires at {time(command.expires)}.</p>
      )}
      <Incomplete sentences={[...(command.warnings ?? []), ...command.incomplete]} />
      <Facts of={facts} />
    </Card>
  )
}

/** Such as "480 offline, 5 held back". A line does not break after a number. */
function reasonsText({ reasons, devicesPerMinute, stopAfterFailures, maxInProgress, paused }: CommandItem): string {
  // The reason `rate` also covers a full stage and a pause.
  const isOnlyRate = devicesPerMinute !== undefined && (stopAfterFailures ?? maxInProgress) === undefined && !paused
  const heldBack = isOnlyRate ? 'held back by the rate limit' : 'held back'
  return Object.entries(reasons)
    .flatMap(([name, count]) => (count ? [`${number(count)}\u00a0${name === 'rate' ? heldBack : words(name)}`] : []))
    .join(', ')
}

/** A user that had never connected is a recipient under its name, and its device can have another id by now. */
function deviceLink({ id, user, tenant }: RecipientItem): VNode {
  return <a href={linkTo('device', { id: id === user ? undefined : id, user, tenant })}>{visible(id, 120)}</a>
}
