import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { DeviceItem } from '../../api/devices.ts'
import { refusalAfterGateway } from '../../api/gateway-refusal.ts'
import { api } from '../../api/index.ts'
import { DeviceCounts, deviceStates } from '../components/device-counts.tsx'
import { Badge, Card } from '../components/display.tsx'
import { Field, Form, patternOf, type Values } from '../components/form.tsx'
import { SendCommand } from '../components/send-command.tsx'
import { type Column, type Order, PagedTable } from '../components/table.tsx'
import { attributeColumns, ChooseColumns, chosenAttributes, useAttributeNames } from '../devices/attribute-columns.tsx'
import { Breakdown } from '../devices/breakdown.tsx'
import { ExportCsv } from '../devices/export-button.tsx'
import { time, visible, words } from '../format.ts'
import { useIsLimited } from '../login.tsx'
import { useKept } from '../kept.ts'
import { refresh } from '../polling.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'
import { ImportCsv } from './access/csv-button.tsx'

const columns: Column<DeviceItem>[] = [
  { head: 'Device', cell: (row) => <a href={linkToDevice(row)}>{visible(row.id, 120)}</a>, sort: 'id', nowrap: true },
  {
    head: 'State',
    cell: (row) => (
      <>
        <Badge state={row.state} /> {row.oldPasswordUntil && <span class="badge">old password</span>}
      </>
    ),
  },
  { head: 'Reason', cell: whyOf, isOptional: true },
  {
    head: 'Connected',
    cell: ({ connected, gateway }) => (gateway?.connected ? `through ${visible(gateway.client, 60)}` : connected),
    nowrap: true,
  },
  { head: 'Last message', cell: lastMessageOf, sort: 'lastMessage', nowrap: true },
  { head: 'Certificate expires', cell: certificateOf, isOptional: true, nowrap: true },
]

function columnsFor(rows: readonly DeviceItem[], chosen: readonly string[]): Column<DeviceItem>[] {
  const userOf = ({ user, tenant }: DeviceItem): string | undefined =>
    tenant === undefined ? user : `${user ?? '–'} (${tenant})`
  // A column that repeats the IDs would only push the attributes out of view.
  const hasUsers = rows.some((row) => userOf(row) !== row.id)
  return [
    ...columns,
    ...(hasUsers ? [{ head: 'User', cell: userOf, wide: true, nowrap: true, isOptional: true }] : []),
    { head: 'Groups', cell: (row) => row.groups.join(', ') || undefined, wide: true, nowrap: true, isOptional: true },
    ...attributeColumns(chosen, rows),
  ]
}

/** The search is in the address, so that alarms can link to it, and the way back from a device keeps it. */
export function Devices({ query }: PageProps): VNode {
  const { search, id, user, group, where, tenant, oldPassword, certificateExpiring, by } = query
  const filter = { search, id, user, group, where, tenant, oldPassword, certificateExpiring }
  const state = deviceStates.find((name) => name === query.state)
  const [order, setOrder] = useKept<Order>('order', { sort: 'id', descending: false })
  const [chosen, setChosen] = useState(chosenAttributes)
  const isFiltered = [state, ...Object.values(filter)].some(Boolean)
  const conditions = {
    ...filter,
    id: patternOf(id),
    state,
    oldPassword: oldPassword === undefined ? undefined : true,
    certificateExpiring: certificateExpiring === undefined ? undefined : true,
  }
  const attributes = useAttributeNames(conditions)
  const isLimited = useIsLimited()
  const actions = (
    <>
      {isFiltered && <a href={linkTo('devices', { by })}>Clear the filters</a>}
      <ChooseColumns names={attributes} chosen={chosen} onChange={setChosen} />
      {!isLimited && <ImportCsv />}
      <ExportCsv search={conditions} />
      <SendCommand
        to={isFiltered ? conditions : { ...conditions, all: true }}
        whom={
          isFiltered
            ? `all devices with ${searchText({ ...conditions, oldPassword, certificateExpiring })}`
            : 'all devices'
        }
      />
    </>
  )
  const run = (values: Values): Promise<void> | void => {
    const link = linkTo('devices', { ...values, state, by })
    return link === location.hash ? refresh() : goTo(link)
  }
  return (
    <>
      <DeviceCounts title="States" filter={{ ...filter, by }} current={state ?? 'all'}>
        {(summary) => (
          <Breakdown query={{ ...filter, state, by }} attributes={[...attributes, ...chosen]} summary={summary} />
        )}
      </DeviceCounts>
      <Card title={state === undefined ? 'List' : `List: ${words(state)}`} actions={actions}>
        <Form submit="Search" run={run}>
          <Field
            label="ID or attribute value"
            name="search"
            defaultValue={search ?? ''}
            placeholder="north, or meter-*"
          />
          {id !== undefined && <Field label="Device" name="id" defaultValue={id} />}
          <Field label="User" name="user" defaultValue={user ?? ''} />
          <Field label="Group" name="group" defaultValue={group ?? ''} />
          <Field label="Attributes" name="where" defaultValue={where ?? ''} placeholder="firmware<v1.10" />
          {tenant !== undefined && <Field label="Tenant" name="tenant" defaultValue={tenant} />}
          <Field
            label="Old password"
            name="oldPassword"
            type="checkbox"
            value="true"
            defaultChecked={oldPassword !== undefined}
          />
          <Field
            label="Certificate expiring"
            name="certificateExpiring"
            type="checkbox"
            value="true"
            defaultChecked={certificateExpiring !== undefined}
          />
        </Form>
        <div class="device-table">
          <PagedTable
            route={api.devices.list}
            query={{ ...conditions, natural: true }}
            pace="rare"
            columns={(rows) => columnsFor(rows, chosen)}
            rowKey={linkToDevice}
            order={order}
            onOrder={setOrder}
          >
            {isFiltered || isLimited
              ? 'No device matches.'
              : 'No devices yet. Each MQTT client is listed from its first connection, and each user as soon as you add or import it.'}
          </PagedTable>
        </div>
      </Card>
    </>
  )
}

function searchText({ where, ...conditions }: Values): string {
  const texts = Object.entries(conditions).map(([name, value]) => value !== undefined && `${name}=${value}`)
  return [...texts, where].filter(Boolean).join(', ')
}

export function linkToDevice({ id, user, tenant }: DeviceItem): string {
  return linkTo('device', { id, user, tenant })
}

export function timeOf(at: string | null): string | undefined {
  return at === null ? undefined : time(at)
}

export function lastMessageOf({ lastMessage, unknownUntil }: DeviceItem): string | undefined {
  return lastMessage === null ? undefined : time(lastMessage) + (unknownUntil ? ' or later' : '')
}

export function certificateOf({ certificateExpires, certificateExpiring }: DeviceItem): VNode | undefined {
  if (certificateExpires === undefined) return undefined
  return (
    <>
      {time(certificateExpires)} {certificateExpiring && <span class="badge warn">renew</span>}
    </>
  )
}

/** How long an old password is valid. */
export function untilText(until: string): string {
  return until === 'used' ? 'until the new one is used' : `until ${time(until)}`
}

/** Why a device does not report. Undefined: it does. */
export function whyOf(device: DeviceItem): string | undefined {
  const { state, connected, gateway, lastMessage, lastDisconnect, lastRefusal } = device
  const refusal = refusalAfterGateway(device)
  if (refusal !== undefined) return `Since its gateway disconnected, ${refusal}`
  if (gateway?.connected === false) return `Its gateway ${gateway.client} is offline`
  if (state === 'active') return undefined
  if (gateway) return 'Its gateway is connected, but does not report it'
  if (state === 'never-seen') return 'This user has never connected'
  if (state === 'refused' && lastRefusal) return `Rejected at ${time(lastRefusal.at)}: ${words(lastRefusal.reason)}`
  // A connected client that has never tried to publish is active.
  if (connected) return `Connected, but ${lastMessage === null ? 'its messages are rejected' : 'publishes nothing'}`
  return lastDisconnect ? `Offline since ${time(lastDisconnect.at)}: ${words(lastDisconnect.reason)}` : 'Not connected'
}
