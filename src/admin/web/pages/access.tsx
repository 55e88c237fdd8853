import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { type AnswerOf, api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Badge, Card, Notices } from '../components/display.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { visible } from '../format.ts'
import type { PageProps } from '../router.ts'
import { Groups } from './access/groups.tsx'
import { Rules } from './access/rules.tsx'
import { Users } from './access/users.tsx'

const decisionColumns: Column<AnswerOf<typeof api.access.test>['decisions'][number]>[] = [
  { head: 'Action', cell: (row) => row.action },
  { head: 'Result', cell: (row) => <Badge state={row.allowed ? 'allowed' : 'denied'} /> },
  { head: 'Reason', cell: (row) => row.why },
]

export function Access({ query }: PageProps): VNode {
  const [lists, setLists] = useState<readonly { total: number; unused?: string }[]>([])
  useEffect(() => {
    // The cards show errors.
    Promise.all([call(api.access.users, { limit: 1 }), call(api.access.rules, { limit: 1 })]).then(setLists, () => {})
  }, [])
  return (
    <>
      {lists.map(({ unused }) => unused && <p class="notice warn">Read-only: {visible(unused)}.</p>)}
      <Users name={query.user} />
      <Rules />
      <Groups isCheap={(lists[0]?.total ?? Infinity) <= 20_000} />
      <Card title="Test ACL rules">
        <Form submit="Test" run={testRules}>
          <Field label="User" name="user" placeholder="anonymous" />
          <Field label="Client ID" name="client" />
          <Select label="Action" name="action" options={['publish', 'subscribe']} />
          <Field label="Topic or filter" name="topic" required />
          <Field label="Retain" name="retain" type="checkbox" />
        </Form>
      </Card>
    </>
  )
}

async function testRules({ action, topic = '', user, client, retain }: Values): Promise<VNode> {
  const query = {
    topic,
    user,
    client,
    retain: retain !== undefined,
    action: action === 'publish' ? 'pub' : 'sub',
  } as const
  const { allowed, decisions, receiving, unusable, remedy, session, unknownUser, rewrittenTo } = await call(
    api.access.test,
    query,
  )
  const ofUnknown = `There is no user ${user} in the files or the built-in database. If a client could authenticate with this name, the rules would ${allowed ? 'allow' : 'deny'} this.`
  return (
    <>
      <p class={`notice ${unknownUser ? 'warn' : allowed ? 'good' : 'bad'}`}>
        {unknownUser ? visible(ofUnknown) : allowed ? 'Allowed.' : 'Denied.'}{' '}
        {receiving && visible(`Messages that are delivered: ${receiving.delivered} (${receiving.why}).`)}
      </p>
      {rewrittenTo && <p class="notice">Rewritten to {visible(rewrittenTo.join(', '))}.</p>}
      {session !== undefined && <p class="notice">Tested with the rules of the client {visible(session)}.</p>}
      {remedy && <p class="notice">What to do: {visible(remedy)}</p>}
      <Notices texts={unusable} />
      <Table columns={decisionColumns} rows={decisions}>
        No rule was checked.
      </Table>
    </>
  )
}
