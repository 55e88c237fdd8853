import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { get } from '../api.ts'
import { Badge, Card, Code } from '../components/display.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { visible } from '../format.ts'

interface User {
  name: string
  password: string | null
  scram: boolean
  tenant: string | null
  groups: string[]
  source: string
}

interface Place {
  source?: string
  line?: number
}

interface Decision {
  action: string
  allowed: boolean
  why: string
}

interface TestResult {
  allowed: boolean
  decisions: Decision[]
  receiving?: { delivered: string; why: string }
  unusable: string[]
}

const userColumns: Column<User>[] = [
  { head: 'Name', cell: (row) => row.name },
  { head: 'Groups', cell: (row) => row.groups.join(', ') },
  { head: 'Tenant', cell: (row) => row.tenant ?? '' },
  { head: 'Password hash', cell: (row) => row.password ?? '' },
  { head: 'SCRAM', cell: (row) => row.scram },
  { head: 'Source', cell: (row) => row.source },
]

const ruleColumns: Column<Place & { effect: string; who: string; actions: string[]; topics: string[] }>[] = [
  { head: 'Effect', cell: (row) => <Badge state={row.effect} /> },
  { head: 'Who', cell: (row) => row.who },
  { head: 'Actions', cell: (row) => row.actions.join(', ') },
  { head: 'Topics', cell: (row) => <Code text={row.topics.join(', ')} /> },
  { head: 'Source', cell: placeOf },
]

const decisionColumns: Column<Decision>[] = [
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
        <PagedTable
          path="/v1/permissions"
          columns={ruleColumns}
          empty={
            <>
              No rules. Add <code>permissions</code> to the configuration to limit what clients may do.
            </>
          }
        />
      </Card>
      <Card title="Users">
        <Form submit="Search" run={setSearch}>
          <Field label="Name" name="search" />
        </Form>
        <PagedTable
          path="/v1/users"
          query={search}
          columns={userColumns}
          empty={
            <>
              No users found. Add one with <code>godwit users add NAME</code>, and reload the configuration.
            </>
          }
        />
      </Card>
    </>
  )
}

function placeOf({ source, line }: Place): string | undefined {
  return line === undefined ? source : `${source}:${line}`
}

async function testRules({ action, ...values }: Values): Promise<VNode> {
  const query = { ...values, action: action === 'publish' ? 'pub' : 'sub' }
  const { allowed, decisions, receiving, unusable } = await get<TestResult>('/v1/permissions/test', query)
  return (
    <>
      <p class={`notice ${allowed ? 'good' : 'bad'}`}>
        {allowed ? 'Allowed.' : 'Denied.'}{' '}
        {receiving && visible(`Messages that are delivered: ${receiving.delivered} (${receiving.why}).`)}
      </p>
      {unusable.map((text) => (
        <p class="notice warn">{visible(text)}</p>
      ))}
      <Table columns={decisionColumns} rows={decisions} empty="No rule was checked." />
    </>
  )
}
