import type { VNode } from 'preact'
import type { CommandItem, CommandLink, RecipientItem } from '../../api/commands.ts'
import { api } from '../../api/index.ts'
import { formatDuration } from '../../api/units.ts'
import { call } from '../api.ts'
import { Stages } from '../commands/stages.tsx'
import { Action } from '../components/action.tsx'
import { distinctAlarms } from '../components/alarms.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, Code, Facts, Loaded, Notices } from '../components/display.tsx'
import { PayloadText } from '../components/payload-text.tsx'
import { SendCommand } from '../components/send-command.tsx'
import { StateBar } from '../components/state-bar.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { number, plural, time, visible, words } from '../format.ts'
import { useLive } from '../live.tsx'
import { useAnswer } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'
import { answerColumns, meanings, stateOf, statusCounts, statuses } from './commands.tsx'

const recipientColumns: Column<RecipientItem>[] = [
  { head: 'Device', cell: deviceLink, nowrap: true },
  { head: 'Status', cell: (row) => <Badge state={row.status} /> },
  { head: 'Since', cell: (row) => time(row.since) },
  { head: 'Reason', cell: (row) => row.problem ?? row.detail },
  { head: 'Retry', cell: ({ retry }) => retry && commandLinks([retry]), isOptional: true },
  { head: 'Status in retry', cell: ({ retry }) => retry && <Badge state={retry.status} />, isOptional: true },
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
              query={{ id: command.id, status, natural: true }}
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
  const { id, answerTopic, answerIf, succeedsIf, devicesPerMinute, stopAfterFailures, cancelled, stopped } = command
  const { name, failsIf, maxInProgress, paused, resumable } = command
  const { continues, retries, afterRetries } = command
  const latest = afterRetries ?? command.statuses
  const isRestored = command.reasons.restored !== undefined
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
      {(latest['not-sent'] > 0 || isRestored) && (
        <SendCommand
          label="Send to remaining devices"
          to={{ remainingIn: id }}
          whom={
            isRestored
              ? 'the devices that this command had not reached at the time of the backup. They may have received it since'
              : 'the devices to which this command was never sent'
          }
          earlier={command}
        />
      )}
      {(latest.failed > 0 || isRestored) && (
        <SendCommand
          label="Retry failed devices"
          to={{ failedIn: id }}
          whom="the devices on which this command failed. Those with the reason 'no answer' or 'no acknowledgement' may have executed it already"
          earlier={command}
        />
      )}
      {stopped && resumable && (
        <Destructive
          label="End rollout"
          scope="command"
          question="End this rollout and clear its alarm? It cannot be resumed afterwards."
          route={api.commands.cancel}
          input={() => ({ id })}
          done={() => 'The rollout was ended.'}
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
        <Destructive
          label="Cancel command"
          submit="Stop sending"
          scope="command"
          question="Cancel the command? A device that already has it can still execute it."
          route={api.commands.cancel}
          input={() => ({ id })}
          done={() => 'The command was cancelled.'}
        />
      )}
    </>
  )
  const facts = {
    State: stateOf(command),
    Status: statusCounts(command),
    ...(afterRetries && { 'After retries': statusCounts({ statuses: afterRetries }) }),
    ...(retries && { Retries: commandLinks(retries) }),
    ...(continues && { 'Retry of': commandLinks(continues) }),
    Selection: command.selection,
    Topic: <Code text={command.topic} />,
    // The API leaves out the payload for the scope `read`.
    ...(command.payload !== undefined && { Payload: <PayloadText of={command} /> }),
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
      <Notices texts={[...(command.warnings ?? []), ...command.incomplete]} />
      <Facts of={facts} />
    </Card>
  )
}

/** The reasons whose names do not read well after a number. */
const reasonLabels: Readonly<Record<string, string>> = {
  'error-answer': 'answered with an error',
  'no-answer': 'without an answer',
  'no-acknowledgement': 'without an acknowledgement',
  'ambiguous-answer': 'with an ambiguous answer',
  'answer-rejected': 'with a rejected answer',
  'connection-rejected': 'with a rejected connection',
  'earlier-command': 'waiting for an earlier command',
  'earlier-question': 'waiting for an earlier answer',
  'qos-0': 'subscribed with QoS 0',
  'bad-name': 'with an unusable name',
  'user-deleted': 'with a deleted user',
  'beyond-limit': "beyond the sender's limit",
  'gateway-acknowledged': 'acknowledged by a gateway',
  'unnamed-device': 'not named in the topic',
  'reserved-topic': 'with a reserved topic',
  'unsupported-gateway': 'behind an unsupported gateway',
  'nameless-client': 'without a fixed client ID',
}

function commandLinks(commands: readonly CommandLink[]): VNode[] {
  return commands.map(({ id, name }, at) => (
    <>
      {at > 0 && ', '}
      <a href={linkTo('command', { id, name })}>{visible(name ?? id, 120)}</a>
    </>
  ))
}

/** Such as "480 offline, 5 held back". A line does not break after a number. */
function reasonsText({ reasons, devicesPerMinute, stopAfterFailures, maxInProgress, paused }: CommandItem): string {
  // The reason `rate` also covers a full stage and a pause.
  const isOnlyRate = devicesPerMinute !== undefined && (stopAfterFailures ?? maxInProgress) === undefined && !paused
  const heldBack = isOnlyRate ? 'held back by the rate limit' : 'held back'
  return Object.entries(reasons)
    .flatMap(([name, count]) =>
      count ? [`${number(count)}\u00a0${name === 'rate' ? heldBack : (reasonLabels[name] ?? words(name))}`] : [],
    )
    .join(', ')
}

/** A user that had never connected is a recipient under its name, and its device can have another id by now. */
function deviceLink({ id, user, tenant }: RecipientItem): VNode {
  return <a href={linkTo('device', { id: id === user ? undefined : id, user, tenant })}>{visible(id, 120)}</a>
}
