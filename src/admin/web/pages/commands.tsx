import type { VNode } from 'preact'
import type { CommandItem, DeviceCommand, RecipientItem } from '../../api/commands.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
import { Badge, Badges, Card } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { PayloadText } from '../components/payload-text.tsx'
import { SendCommand } from '../components/send-command.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { time, visible } from '../format.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'

type Status = RecipientItem['status']

export const meanings: Readonly<Record<Status, string>> = {
  succeeded: 'confirmed by the device',
  failed: 'error or no response',
  unconfirmed: 'outcome unknown',
  delivered: 'answer outstanding',
  sent: 'receipt not confirmed',
  waiting: 'still to be sent',
  'not-sent': 'never received the command',
}

export const statuses = Object.keys(meanings) as readonly Status[]

const commandColumns: Column<CommandItem>[] = [
  { head: 'Command', cell: commandLink },
  { head: 'Selection', cell: (row) => visible(row.selection, 80) },
  { head: 'Sender', cell: (row) => row.sender, wide: true },
  { head: 'Created', cell: (row) => time(row.created) },
  { head: 'State', cell: stateOf },
  { head: 'Status', cell: statusCounts },
  { head: 'Devices', cell: (row) => row.total, right: true, wide: true },
]

export const answerColumns: Column<RecipientItem>[] = [
  {
    head: 'Latest progress',
    cell: ({ progress }) => progress && <PayloadText of={progress} />,
    isOptional: true,
  },
  { head: 'Answer', cell: ({ answer }) => answer && <PayloadText of={answer} /> },
]

const deviceColumns: Column<DeviceCommand>[] = [
  { head: 'Command', cell: (row) => commandLink(row.command) },
  { head: 'Sender', cell: (row) => row.command.sender },
  { head: 'Created', cell: (row) => time(row.command.created) },
  { head: 'Status', cell: (row) => <Badge state={row.status} /> },
  { head: 'Reason', cell: (row) => row.problem ?? row.detail },
  ...answerColumns,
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

export function Commands({ query: { search } }: PageProps): VNode {
  return (
    <Card title="Open and recent commands" actions={<SendCommand whom="the devices that meet these conditions" />}>
      <Form submit="Search" run={(values) => goTo(linkTo('commands', values))}>
        <Field
          label="Filter"
          name="search"
          defaultValue={search ?? ''}
          placeholder="Part of a name, ID, topic or selection"
        />
      </Form>
      <PagedTable route={api.commands.list} query={{ search }} columns={commandColumns} rowKey={({ id }) => id}>
        {search === undefined ? 'No commands yet. Choose Send command to send one.' : 'No command matches.'}
      </PagedTable>
    </Card>
  )
}

export function statusCounts({ statuses: counts }: Pick<CommandItem, 'statuses'>): VNode {
  return <Badges states={statuses} counts={counts} />
}

function commandLink({ id, name, topic }: CommandItem): VNode {
  return (
    <>
      <a href={linkTo('command', { id, name })}>{visible(name ?? topic, 120)}</a>
      {name !== undefined && <small>{visible(topic, 120)}</small>}
    </>
  )
}

export function stateOf({ stopped, cancelled, finished, paused }: CommandItem): VNode {
  if (stopped) return <Badge state="stopped" />
  return <Badge state={cancelled !== null ? 'cancelled' : finished ? 'finished' : paused ? 'paused' : 'open'} />
}
