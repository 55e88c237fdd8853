import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { ConfigChange, Setting } from '../../api/configuration.ts'
import { api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Card, Code, Loaded } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { many } from '../format.ts'
import { useAnswer } from '../polling.ts'

const settingColumns: Column<Setting>[] = [
  { head: 'Key', cell: (row) => <Code text={row.key} /> },
  { head: 'Value', cell: (row) => valueOf(row.value) },
  { head: 'Source', cell: (row) => row.source },
]

const changeColumns: Column<ConfigChange & { needsRestart?: true }>[] = [
  { head: 'Key', cell: (row) => <Code text={row.key} /> },
  { head: 'Before', cell: (row) => valueOf(row.before) },
  { head: 'After', cell: (row) => valueOf(row.after) },
  { head: 'Needs', cell: (row) => (row.needsRestart ? 'restart' : 'reload') },
]

export function Configuration(): VNode {
  const [search, setSearch] = useState('')
  const [hidesDefaults, setHidesDefaults] = useState(false)
  const matches = ({ key, source }: Setting): boolean =>
    key.toLowerCase().includes(search.toLowerCase()) && !(hidesDefaults && source === 'default')
  const question = 'Read the configuration of this node again? Clients that may no longer log in are disconnected.'
  return (
    <>
      <Card title="Changes" actions={<Action label="Reload" scope="admin" question={question} run={reload} />}>
        <p class="hint">
          Edit the configuration file of this node, preview the changes, and reload. An invalid file changes nothing.
        </p>
        <Form submit="Preview changes" run={preview} />
      </Card>
      <Card title="Settings in use">
        <div class="fields">
          <Field label="Search keys" type="search" onInput={(event) => setSearch(event.currentTarget.value)} />
          <Field
            label="Hide defaults"
            type="checkbox"
            onInput={(event) => setHidesDefaults(event.currentTarget.checked)}
          />
        </div>
        <Loaded from={useAnswer(api.config.show, {})}>
          {({ settings }) => (
            <Table columns={settingColumns} rows={settings.filter(matches)}>
              No key matches the search.
            </Table>
          )}
        </Loaded>
      </Card>
    </>
  )
}

function valueOf(value: unknown): VNode {
  return <Code text={typeof value === 'string' ? value : JSON.stringify(value)} />
}

async function preview(): Promise<VNode> {
  const { changes, restart, disconnected, subscriptions } = await call(api.config.reload, { dryRun: true })
  const rows = [...changes, ...restart.map((change) => ({ ...change, needsRestart: true }))]
  return (
    <>
      {disconnected + subscriptions > 0 && (
        <p class="notice warn">
          A reload disconnects {many(disconnected, 'client')} and ends {many(subscriptions, 'subscription')}.
        </p>
      )}
      <Table columns={changeColumns} rows={rows}>
        No setting would change.
      </Table>
    </>
  )
}

async function reload(): Promise<string> {
  const { changes, restart, disconnected } = await call(api.config.reload, {})
  const rest = restart.length > 0 ? ` A restart is needed for ${restart.map(({ key }) => key).join(', ')}.` : ''
  return `Reloaded: ${many(changes.length, 'setting')} changed, ${many(disconnected, 'client')} disconnected.${rest}`
}
