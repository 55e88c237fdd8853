import type { VNode } from 'preact'
import type { BanItem, LoopItem } from '../../api/bans.ts'
import { api, type InputOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Card, ClientLink } from '../components/display.tsx'
import { Field, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { TenantField } from '../components/tenant-field.tsx'
import { time, visible, words } from '../format.ts'
import { usePolling } from '../polling.ts'
import { linkTo } from '../router.ts'

type BanTarget = Partial<Record<'client' | 'user' | 'address' | 'tenant' | 'fingerprint', string | undefined>>

function targetText({ client, user, address, tenant, fingerprint }: BanTarget): string {
  return Object.entries({ client, user, address, tenant, fingerprint })
    .flatMap(([field, value]) => (value === undefined ? [] : value === '' ? `no ${field}` : `${field} ${value}`))
    .join(', ')
}

/** Without "no tenant", which is the usual case. */
function shortText(target: BanTarget): string {
  return targetText({ ...target, tenant: target.tenant || undefined })
}

const banEffects =
  'Their last wills and open transactions are withdrawn, and their delayed messages become dead letters. Their sessions and retained messages remain.'

const durations = new Map([
  ['1 hour', 3600],
  ['5 minutes', 300],
  ['1 day', 86_400],
  ['30 days', 2_592_000],
  ['until removed', undefined],
])

const banColumns: Column<BanItem>[] = [
  { head: 'Banned', cell: targetText },
  { head: 'Reason', cell: (row) => row.reason },
  { head: 'Since', cell: (row) => time(row.createdAt), wide: true },
  { head: 'Expires', cell: (row) => (row.expiresAt === undefined ? 'never' : time(row.expiresAt)) },
  { head: 'Action', cell: (row) => <Remove {...row} />, right: true },
]

const loopColumns: Column<LoopItem>[] = [
  { head: 'Client', cell: (row) => <ClientLink client={row.client!} tenant={row.tenant || undefined} /> },
  { head: 'User', cell: (row) => row.user, wide: true },
  { head: 'Address', cell: (row) => row.remote, wide: true },
  { head: 'Node', cell: (row) => row.node, wide: true },
  { head: 'Last disconnect', cell: (row) => `${time(row.lastAt)}: ${words(row.reason)}`, wide: true },
  { head: 'Connections', cell: (row) => row.connections, right: true },
  { head: 'Action', cell: (row) => (row.banned ? 'banned' : <BanClient {...row} address={row.remote} />), right: true },
]

export function Bans(): VNode {
  const add = (
    <Destructive
      label="Add ban"
      question={`Clients that match all completed fields are disconnected and rejected on all nodes. ${banEffects}`}
      primary
      {...banning(({ client, user, address, tenant, fingerprint }) => ({ client, user, address, tenant, fingerprint }))}
    >
      <Field label="Client ID" name="client" />
      <Field label="User" name="user" />
      <Field label="Address or range" name="address" placeholder="192.0.2.0/24" />
      <Field label="Certificate fingerprint (SHA-256)" name="fingerprint" />
      <TenantField placeholder="all" />
      <Terms />
    </Destructive>
  )
  return (
    <>
      <Card title="Active bans" actions={add}>
        <PagedTable route={api.bans.list} columns={banColumns} rowKey={targetText}>
          No active bans.
        </PagedTable>
      </Card>
      <Card title="Reconnect loops">
        <PagedTable route={api.bans.loops} columns={loopColumns} rowKey={(row) => row.node + targetText(row)}>
          No client has reconnected in a loop in the last ten minutes.
        </PagedTable>
      </Card>
    </>
  )
}

/** Bans a client by its id, its user, its address or its certificate. @param address with the port */
export function BanClient({ client, user, address, tenant, fingerprint }: BanTarget): VNode {
  const all = [{ client }, { user }, { address: address?.replace(/:\d+$/, '') }, { fingerprint }]
  // Other tenants may use the same names and addresses. The empty tenant means none, whereas a missing one means all.
  const targets = all
    .filter((one) => Object.values(one)[0])
    .map((one) => ({ ...one, tenant: tenant || (one.fingerprint ? undefined : '') }))
  const names = targets.map(shortText)
  return (
    <Destructive
      label="Ban"
      question={`Matching clients are disconnected and rejected on all nodes. ${banEffects}`}
      {...banning((values) => ({ ...targets[Number(values.target)]!, literal: true }))}
    >
      <Select label="Whom" name="target" options={Object.keys(names)} labels={Object.fromEntries(names.entries())} />
      <Terms />
    </Destructive>
  )
}

/** Names a ban of this client ID or of its user. A client with a clean session has no other details after its ban. */
export function BanNotice({ client, user, tenant = '' }: BanTarget & { client: string }): VNode | null {
  const { data } = usePolling(JSON.stringify([client, user]), async () => {
    const searches = [...new Set([client, user ?? client])]
    const pages = await Promise.all(searches.map((search) => call(api.bans.list, { search, limit: 1000 })))
    return pages.flatMap(({ items }) => items)
  })
  const found = data?.find(
    (ban) =>
      (ban.client !== undefined || (user !== undefined && ban.user === user)) &&
      (ban.client ?? client) === client &&
      (user === undefined || (ban.user ?? user) === user) &&
      (ban.tenant ?? tenant) === tenant,
  )
  if (!found) return null
  const until = found.expiresAt === undefined ? 'the ban is removed' : time(found.expiresAt)
  return (
    <p class="notice warn">
      Banned until {until}: {visible(targetText(found))}. <a href={linkTo('bans')}>Show the bans</a>
    </p>
  )
}

function Terms(): VNode {
  return (
    <>
      <Select label="Duration" name="duration" options={[...durations.keys()]} />
      <Field label="Reason" name="reason" />
    </>
  )
}

/** The parts of a `Destructive` that add a ban. */
function banning(targetOf: (values: Values) => BanTarget & { literal?: true }) {
  const input = (values: Values): InputOf<typeof api.bans.add> => {
    const target = targetOf(values)
    if ((target.client ?? target.user ?? target.address ?? target.fingerprint) === undefined)
      throw new Error('Enter a client ID, a user, an address or a certificate fingerprint.')
    const { reason, duration, accepted } = values
    return { ...target, reason, seconds: durations.get(duration!), force: accepted !== undefined }
  }
  return {
    route: api.bans.add,
    input,
    warnings: async (values: Values) => (await call(api.bans.add, { ...input(values), dryRun: true })).warnings ?? [],
    done: (added: BanItem): string => `Banned ${shortText(added)}.`,
  }
}

function Remove({ client, user, address, tenant, fingerprint }: BanItem): VNode {
  const target = { client, user, address, tenant, fingerprint }
  const name = targetText(target)
  const run = (): Promise<string> =>
    call(api.bans.delete, { ...target, exact: true }).then(() => `Removed the ban on ${name}.`)
  return <Action label="Remove" question={`Remove the ban on ${name}?`} run={run} />
}
