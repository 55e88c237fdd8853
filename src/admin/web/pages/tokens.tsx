import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import { storedScopes } from '../../api/scopes.ts'
import { tokenLimitText } from '../../api/token-text.ts'
import type { TokenItem } from '../../api/tokens.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Card } from '../components/display.tsx'
import { Field, Select, TextArea, type Values } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { TenantField } from '../components/tenant-field.tsx'
import { time } from '../format.ts'
import '../styles/access.css'

type TokenScope = TokenItem['scope']

const scopeLabels: Record<TokenScope, string> = {
  metrics: 'metrics: only /metrics',
  read: 'read: lists and statistics',
  inspect: 'inspect: also payloads',
  command: 'command: also commands and desired values',
  operate: 'operate: also messages, sessions and bans',
  admin: 'admin: everything',
  enrol: 'enrol: only creates users',
  publish: 'publish: only publishes',
}

const lifetimeDays = new Map([
  ['90 days', 90],
  ['1 day', 1],
  ['30 days', 30],
  ['1 year', 365],
  ['until revoked', undefined],
])

const columns: Column<TokenItem>[] = [
  { head: 'Name', cell: (row) => row.name },
  { head: 'Scope', cell: (row) => row.scope },
  { head: 'Limit', cell: tokenLimitText },
  { head: 'Expires', cell: (row) => (row.expired ? 'expired' : timeOrNever(row.expiresAt)), wide: true },
  { head: 'Last used', cell: (row) => timeOrNever(row.lastUsedAt), wide: true },
  { head: 'Action', cell: (row) => <Revoke name={row.name} />, right: true },
]

export function Tokens(): VNode {
  const add = (
    <Action label="Add token" question="The token works on all nodes." scope="admin" primary run={addToken}>
      <TokenFields />
    </Action>
  )
  return (
    <Card title="Stored tokens" actions={add}>
      <PagedTable route={api.tokens.list} columns={columns} rowKey={(row) => row.name + row.createdAt}>
        No stored tokens. Token files are not listed.
      </PagedTable>
    </Card>
  )
}

function TokenFields(): VNode {
  const [scope, setScope] = useState('read')
  const isForAll = scope === 'metrics' || scope === 'admin'
  return (
    <>
      <Field label="Name" name="name" required />
      <Select
        label="Scope"
        name="scope"
        options={storedScopes}
        labels={scopeLabels}
        defaultValue="read"
        onChange={setScope}
      />
      {scope === 'enrol' && <TextArea label="Groups of new users" name="groups" hint="One on each line." required />}
      {scope === 'publish' && <TextArea label="Topic filters" name="filters" hint="One on each line." required />}
      {!isForAll && scope !== 'enrol' && scope !== 'publish' && (
        <>
          <Field label="Only devices with attributes" name="where" hint="Such as customer=acme" />
          <Field label="Only devices in group" name="group" />
        </>
      )}
      {!isForAll && <TenantField />}
      <Select label="Lifetime" name="lifetime" options={[...lifetimeDays.keys()]} />
    </>
  )
}

async function addToken({ name = '', scope, where, group, tenant, groups, filters, lifetime }: Values): Promise<VNode> {
  const days = lifetimeDays.get(lifetime!)
  const limits = { where, group, tenant, groups: linesOf(groups), filters: linesOf(filters) }
  const seconds = days && days * 86_400
  const added = await call(api.tokens.add, { name, scope: scope as TokenScope, ...limits, seconds })
  return (
    <>
      <p>Added the token {added.name}. Copy it now: it is shown only once.</p>
      <code class="generated-password">{added.token}</code>
    </>
  )
}

function Revoke({ name }: { name: string }): VNode {
  return (
    <Destructive
      label="Revoke"
      question={`Revoke the token ${name}? Applications that use it lose access, and its logins and event streams end.`}
      scope="admin"
      route={api.tokens.delete}
      input={() => ({ name })}
      done={() => `Revoked the token ${name}.`}
    />
  )
}

function linesOf(text: string | undefined): string[] | undefined {
  return text?.split('\n').flatMap((line) => line.trim() || [])
}

function timeOrNever(at: string | undefined): string {
  return at === undefined ? 'never' : time(at)
}
