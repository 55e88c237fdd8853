import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { ConfigChange, ReloadReport, Setting } from '../../api/configuration.ts'
import { api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Destructive } from '../components/destructive.tsx'
import { Card, Code, Loaded, Notices } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { bytesText, durationText, plural, visible } from '../format.ts'
import { useKept } from '../kept.ts'
import { useAnswer } from '../polling.ts'
import type { PageProps } from '../router.ts'

const settingColumns: Column<Setting>[] = [
  { head: 'Key', cell: (row) => <Code text={row.key} /> },
  { head: 'Value', cell: (row) => valueOf(row.key, row.value) },
  { head: 'Source', cell: (row) => <span title={row.source}>{visible(row.source.replace(/^.*[/\\]/, ''))}</span> },
  {
    head: 'Description',
    cell: ({ description = '' }) => (
      <small>{description.split('`').map((part, at) => (at % 2 ? <code>{part}</code> : part))}</small>
    ),
  },
]

const changeColumns: Column<ConfigChange & { needsRestart?: true }>[] = [
  { head: 'Key', cell: (row) => <Code text={row.key} /> },
  { head: 'Before', cell: (row) => valueOf(row.key, row.before) },
  { head: 'After', cell: (row) => valueOf(row.key, row.after) },
  { head: 'Needs', cell: (row) => (row.needsRestart ? 'restart' : 'reload') },
]

export function Configuration({ query }: PageProps): VNode {
  const [search, setSearch] = useKept('search', query.search ?? '')
  const [hidesDefaults, setHidesDefaults] = useKept('hidesDefaults', false)
  const matches = ({ key, source, description }: Setting): boolean =>
    `${key} ${description ?? ''}`.toLowerCase().includes(search.toLowerCase()) &&
    !(hidesDefaults && source === 'default')
  const question = 'Reload the configuration on this node? Clients that can no longer authenticate are disconnected.'
  // A reload discards the preview, whose changes are no longer pending.
  const [reloads, setReloads] = useState(0)
  const reload = (
    <Destructive
      label="Reload"
      scope="admin"
      danger={false}
      question={question}
      route={api.config.reload}
      input={() => ({})}
      done={(report) => {
        setReloads((count) => count + 1)
        return reloadedText(report)
      }}
    />
  )
  return (
    <>
      <Card title="Changes" actions={reload}>
        <p class="hint">
          Edit the configuration file of this node, preview the changes, and reload. An invalid file changes nothing.
        </p>
        <Form key={reloads} submit="Preview changes" run={preview} />
      </Card>
      <Card title="Settings in use">
        <div class="fields">
          <Field
            label="Search"
            type="search"
            value={search}
            onInput={(event) => setSearch(event.currentTarget.value)}
          />
          <Field
            label="Hide defaults"
            type="checkbox"
            checked={hidesDefaults}
            onInput={(event) => setHidesDefaults(event.currentTarget.checked)}
          />
        </div>
        <Loaded from={useAnswer(api.config.show, { descriptions: true })}>
          {({ settings }) => (
            <Table isStacked columns={settingColumns} rows={settings.filter(matches)}>
              No setting matches the search.
            </Table>
          )}
        </Loaded>
      </Card>
    </>
  )
}

function valueOf(key: string, value: unknown): VNode {
  if (typeof value === 'number') return <code title={String(value)}>{withUnit(key, value)}</code>
  return <Code text={typeof value === 'string' ? value : JSON.stringify(value)} />
}

/** A key ends with its unit. */
function withUnit(key: string, value: number): string {
  const name = key.slice(key.lastIndexOf('.') + 1)
  const rate = /perSecond$/i.test(name) ? '/s' : ''
  if (/bytes/i.test(name)) return bytesText(value) + rate
  if (/seconds$/i.test(name)) return value < 120 ? `${value} s` : `${value} s (${durationText(value)})`
  if (name.endsWith('Ms')) return `${value} ms`
  return /percent$/i.test(name) ? `${value} %` : value + rate
}

async function preview(): Promise<VNode> {
  const {
    changes,
    restart,
    disconnected,
    subscriptions,
    deleted,
    warnings = [],
  } = await call(api.config.reload, { dryRun: true })
  const rows = [...changes, ...restart.map((change) => ({ ...change, needsRestart: true }))]
  return (
    <>
      <Notices texts={warnings} />
      {deleted && (
        <p class="notice warn">
          A reload removes {plural(deleted.users, 'user')}, with {plural(deleted.sessions, 'session')} on this node:{' '}
          {deleted.names.join(', ')}. Users who return within a week with the same password hash keep their sessions.
        </p>
      )}
      {disconnected + subscriptions > 0 && (
        <p class="notice warn">
          A reload disconnects {plural(disconnected, 'client')} and ends {plural(subscriptions, 'subscription')}.
        </p>
      )}
      <Table columns={changeColumns} rows={rows}>
        No setting would change.
      </Table>
    </>
  )
}

function reloadedText({ changes, restart, disconnected, deleted, warnings = [] }: ReloadReport): string {
  const users = deleted ? `, ${plural(deleted.users, 'user')} removed` : ''
  const rest = restart.length > 0 ? ` A restart is required for ${restart.map(({ key }) => key).join(', ')}.` : ''
  return `Reloaded: ${plural(changes.length, 'setting')} changed${users}, ${plural(disconnected, 'client')} disconnected.${rest}${warnings.map((one) => ` Warning: ${one}.`).join('')}`
}
