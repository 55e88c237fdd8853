import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { RulePage, UserPage } from '../../api/access.ts'
import { type AnswerOf, api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Badge, Card, Code } from '../components/display.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { visible } from '../format.ts'

const userColumns: Column<UserPage['items'][number]>[] = [
  { head: 'Name', cell: (row) => row.name },
  { head: 'Groups', cell: (row) => row.groups.join(', ') },
  { head: 'Tenant', cell: (row) => row.tenant ?? '' },
  { head: 'Password hash', cell: (row) => row.password ?? '' },
  { head: 'SCRAM', cell: (row) => row.scram },
  { head: 'Source', cell: (row) => row.source },
]

type Rule = RulePage['items'][number]

const ruleColumns: Column<Rule>[] = [
  { head: 'Effect', cell: (row) => <Badge state={row.effect} /> },
  { head: 'Who', cell: (row) => row.who },
  { head: 'Actions', cell: (row) => row.actions.join(', ') },
  { head: 'Topics', cell: (row) => <Code text={row.topics.join(', ')} /> },
  { head: 'Source', cell: placeOf },
]

const decisionColumns: Column<AnswerOf<typeof api.access.test>['decisions'][number]>[] = [
  { head: 'Action', cell: (row) => row.action },
  { head: 'Result', cell: (row) => <Badge state={row.allowed ? 'allowed' : 'denied'} /> },
  { head: 'Reason', cell: (row) => row.why },
]

export function Access(): VNode {
  const [search, setSearch] = useState<Values>({})
  return (
    <>
      <Card title="Rule test">
        <Form submit="Test" run={testRules}>
          <Field label="User" name="user" placeholder="anonymous" />
          <Field label="Client id" name="client" />
          <Select label="Action" name="action" options={['publish', 'subscribe']} />
          <Field label="Topic or filter" name="topic" required />
          <Field label="Retain" name="retain" type="checkbox" />
        </Form>
      </Card>
      <Card title="Rules">
        <PagedTable route={api.access.rules} columns={ruleColumns}>
          No rules. Add <code>permissions</code> to the configuration to limit what clients may do.
        </PagedTable>
      </Card>
      <Card title="Users">
        <Form submit="Search" run={setSearch}>
          <Field label="Name" name="search" />
        </Form>
        <PagedTable route={api.access.users} query={search} columns={userColumns}>
          No users found. Add one with <code>godwit users add NAME</code>, and reload the configuration.
        </PagedTable>
      </Card>
    </>
  )
}

function placeOf({ source, line }: Rule): string | undefined {
  return line === undefined ? source : `${source}:${line}`
}

async function testRules({ action, topic = '', user, client, retain }: Values): Promise<VNode> {
  const query = {
    topic,
    user,
    client,
    retain: retain !== undefined,
    action: action === 'publish' ? 'pub' : 'sub',
  } as const
  const { allowed, decisions, receiving, unusable } = await call(api.access.test, query)
  return (
    <>
      <p class={`notice ${allowed ? 'good' : 'bad'}`}>
        {allowed ? 'Allowed.' : 'Denied.'}{' '}
        {receiving && visible(`Messages that are delivered: ${receiving.delivered} (${receiving.why}).`)}
      </p>
      {unusable.map((text) => (
        <p class="notice warn">{visible(text)}</p>
      ))}
      <Table columns={decisionColumns} rows={decisions}>
        No rule was checked.
      </Table>
    </>
  )
}
