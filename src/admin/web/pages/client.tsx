import type { VNode } from 'preact'
import type { Check, RecentMessageRecord } from '../../api/diagnostics.ts'
import { api, type InputOf } from '../../api/index.ts'
import { queueUseText } from '../../api/queue-text.ts'
import type { Purged, QueueItem } from '../../api/queue.ts'
import type { SessionDetails, SessionSummary, SubscriptionOptions } from '../../api/sessions.ts'
import { verdictOf } from '../../api/verdict.ts'
import { call } from '../api.ts'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, Code, Empty, Facts, Loaded } from '../components/display.tsx'
import { Events } from '../components/events.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { PayloadText } from '../components/payload-text.tsx'
import { type Column, PagedTable, Table } from '../components/table.tsx'
import { bytesText, durationText, number, plural, time, visible, words } from '../format.ts'
import { useScope } from '../login.tsx'
import { usePolling } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'
import { BanClient, BanNotice } from './bans.tsx'
import { DeleteSession, Disconnect } from './clients.tsx'

const filterColumns: Column<SubscriptionOptions>[] = [
  { head: 'Filter', cell: (row) => <Code text={row.filter} /> },
  { head: 'Conditions', cell: (row) => row.conditions?.map(({ name, value }) => `${name}=${value}`).join(', ') },
  { head: 'No local', cell: (row) => row.noLocal, wide: true },
  { head: 'QoS', cell: (row) => row.qos, right: true },
]

const disconnectColumns: Column<SessionDetails['disconnects'][number]>[] = [
  { head: 'Time', cell: (row) => time(row.at) },
  { head: 'Address', cell: (row) => row.address },
  { head: 'Reason', cell: (row) => words(row.reason) },
]

const messageColumns: Column<QueueItem>[] = [
  { head: 'State', cell: ({ state }) => <Badge state={state === 'queued' ? state : 'in flight'} /> },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <PayloadText of={row} /> },
  { head: 'QoS', cell: (row) => row.qos, right: true },
  { head: 'Size', cell: (row) => (row.bytes !== undefined ? bytesText(row.bytes) : undefined), right: true },
]

const checkColumns: Column<Check>[] = [
  { head: 'Check', cell: (row) => words(row.check) },
  { head: 'Result', cell: (row) => <Badge state={row.result} /> },
  { head: 'Finding', cell: (row) => row.found },
  { head: 'What to change', cell: (row) => row.change },
]

const recentColumns: Column<RecentMessageRecord>[] = [
  { head: 'Recent messages on this topic', cell: (row) => words(row.text) },
  { head: 'State', cell: (row) => <Badge state={row.state} />, right: true },
]

export function Client({ query: { id = '', tenant, user } }: PageProps): VNode {
  const found = usePolling(JSON.stringify([id, tenant, user]), async () => {
    try {
      return { session: await call(api.sessions.show, { id, tenant, user }) }
    } catch (error) {
      if ((error as Error).cause !== 404) throw error
      // A client whose session has ended may still be in the device registry, with its user.
      const { items } = await call(api.devices.list, { id, tenant, user, limit: 2 })
      return { why: (error as Error).message, device: items.length === 1 ? items[0] : undefined }
    }
  })
  const { session, device } = found.data ?? {}
  return (
    <>
      <BanNotice client={id} tenant={tenant} user={session?.user ?? device?.user ?? user} />
      <Loaded from={found}>
        {({ session, why = '' }) =>
          session ? (
            <Session session={session} />
          ) : (
            <Card
              title="Session"
              actions={device && <a href={linkTo('device', { client: id, user: device.user, tenant })}>Device</a>}
            >
              {device?.missingExpiry && <MissingExpiry {...device.missingExpiry} />}
              <Empty>
                The client is not connected, and {visible(why)}. It receives no messages, and none are queued for it. A
                clean session ends when its client disconnects, and a persistent one when it expires or is deleted.
              </Empty>
            </Card>
          )
        }
      </Loaded>
      <ClientEvents client={id} tenant={tenant} />
    </>
  )
}

interface SessionProps {
  readonly session: SessionDetails
  readonly isOnDevicePage?: boolean
}

/** The cards of a session, with their actions. */
export function Session(props: SessionProps): VNode {
  const { session } = props
  const { client: id, tenant, user } = session
  const payload = useScope('inspect')
  return (
    <>
      <Summary {...props} />
      <Why {...session} />
      <div class="columns">
        <Card title="Subscriptions">
          <Table columns={filterColumns} rows={session.filters}>
            The client receives no messages until it subscribes.
          </Table>
          {session.omitted && (
            <p>
              {number(session.omitted.filters)} more are not shown.{' '}
              <a href={linkTo('subscriptions', { client: id, tenant })}>List all subscriptions</a>
            </p>
          )}
        </Card>
        <Card title="Last disconnects">
          <Table columns={disconnectColumns} rows={session.disconnects}>
            None recorded.
          </Table>
        </Card>
      </div>
      <Card title="In-flight and queued messages" actions={<Purge {...session} />}>
        <PagedTable route={api.sessionQueue.show} query={{ id, tenant, user, payload }} columns={messageColumns}>
          No messages are queued for this client.
        </PagedTable>
      </Card>
    </>
  )
}

export function ClientEvents({ client, tenant }: { client: string; tenant: string | undefined }): VNode {
  return (
    <Card title="Takeovers and other events">
      <Events query={{ client }} only={(event) => event.tenant === tenant} />
    </Card>
  )
}

function Summary({ session, isOnDevicePage }: SessionProps): VNode {
  const { client, user, tenant, connection, expirySeconds, limits } = session
  const facts = {
    State: <Badge state={session.state} />,
    Since: time(session.since),
    Node: session.node,
    User: user,
    Tenant: tenant,
    Address: session.address,
    Fingerprint: session.fingerprint,
    Protocol: connection && `MQTT ${connection.protocol}, ${connection.transport}`,
    'Keep alive': connection && durationText(connection.keepAliveSeconds),
    'Session expiry': expirySeconds === null ? 'never' : durationText(expirySeconds),
    Will: session.will?.topic,
    'In flight': `${number(session.inflight)} of ${number(limits.inflight)}`,
    Queued: queueUseText(session.queued, limits, 'queueMessages', number),
  }
  const actions = (
    <>
      {!isOnDevicePage && <a href={linkTo('device', { client, user, tenant })}>Device</a>}
      <a href={linkTo('diagnostics', { client })}>Trace</a>
      <Disconnect {...session} />
      <BanClient {...session} />
      <DeleteSession {...session} stays={isOnDevicePage} />
    </>
  )
  return (
    <Card title="Session" actions={actions}>
      {session.missingExpiry && <MissingExpiry {...session.missingExpiry} />}
      <Facts of={facts} />
    </Card>
  )
}

export function MissingExpiry({ reason, remedy }: NonNullable<SessionDetails['missingExpiry']>): VNode {
  return (
    <div class="notice warn">
      <b>This client misses the messages that are published while it is offline: {reason}.</b>
      <p>What to do: {remedy}.</p>
    </div>
  )
}

function Purge({ client: id, tenant, user }: SessionSummary): VNode {
  const done = async ({ purged, inflight, next }: Purged, request: InputOf<typeof api.sessionQueue.purge>) => {
    while (next !== undefined) {
      const page = await call(api.sessionQueue.purge, { ...request, from: next })
      purged += page.purged
      inflight += page.inflight
      next = page.next
    }
    return `${plural(purged, 'queued message')}${inflight > 0 ? `, but not the ${number(inflight)} in flight,` : ''} deleted.`
  }
  return (
    <Destructive
      label="Purge"
      question={`Delete the messages that are queued for ${id}? Those in flight are kept. This cannot be undone.`}
      route={api.sessionQueue.purge}
      input={({ filter }) => ({ id, tenant, user, filter })}
      done={done}
    >
      <Field label="Topic filter" name="filter" placeholder="all topics" />
    </Destructive>
  )
}

function Why({ client, tenant }: SessionSummary): VNode {
  const explain = async ({ topic = '', qos }: Values): Promise<VNode> => {
    const { checks, recent } = await call(api.diagnostics.why, { client, tenant, topic, qos: Number(qos) })
    const { answer, text } = verdictOf(checks)
    return (
      <>
        <p class={`notice ${{ yes: 'good', queued: 'warn', no: 'bad' }[answer]}`}>{visible(text)}</p>
        <Table isStacked columns={checkColumns} rows={checks}>
          No checks apply.
        </Table>
        <Table columns={recentColumns} rows={recent}>
          No message on this topic is queued for the client or was lost recently.
        </Table>
      </>
    )
  }
  return (
    <Card title="Would it receive a message?">
      <Form submit="Explain" run={explain}>
        <Field label="Topic" name="topic" required />
        <Select label="QoS" name="qos" options={['1', '0', '2']} />
      </Form>
    </Card>
  )
}
