import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import type { Recipient } from '../../api/subscriptions.ts'
import { Badge, Card, ClientLink, Code, Empty, Facts, Loaded } from '../components/display.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { bytes, duration, payloadText, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { useAnswer } from '../polling.ts'
import type { PageProps } from '../router.ts'

const columns: Column<Recipient>[] = [
  { head: 'Client', cell: (row) => <ClientLink {...row} /> },
  { head: 'State', cell: (row) => <Badge state={row.state} /> },
  { head: 'Filters', cell: (row) => <Code text={row.filters.join(', ')} /> },
  { head: 'Permission', cell: (row) => <Badge state={row.allowed ? 'allowed' : 'denied'} /> },
  { head: 'Node', cell: (row) => row.node },
  { head: 'QoS', cell: (row) => row.qos, right: true },
]

export function Topic({ query: { name = '' } }: PageProps): VNode {
  const [, tenant, topic = name] = /^\$tenant\/([^/]+)\/(.+)$/s.exec(name) ?? []
  if (topic === '' || /[+#]/.test(topic))
    return <Empty>A topic must not be empty, or contain the wildcards + and #.</Empty>
  return (
    <>
      <Card title={`Retained message of ${name}`}>
        <RetainedMessage topic={topic} tenant={tenant} />
      </Card>
      <Card title="Subscribers">
        <PagedTable route={api.subscriptions.match} query={{ topic, tenant }} columns={columns}>
          No subscription matches this topic.
        </PagedTable>
      </Card>
    </>
  )
}

function RetainedMessage({ topic, tenant }: { topic: string; tenant?: string }): VNode {
  const payload = useScope('operate')
  return (
    <Loaded from={useAnswer(api.retained.list, { filter: topic, tenant, payload })}>
      {({ items: [message] }) =>
        message === undefined ? (
          <Empty>None. Publish with the retain flag to set one.</Empty>
        ) : (
          <>
            <Facts
              of={{
                Publisher: message.client,
                Age: duration(message.ageSeconds),
                QoS: message.qos,
                Size: bytes(message.bytes),
              }}
            />
            {payload && (
              <p class="notice payload">
                <code>{visible(payloadText(message) ?? '', 10_000)}</code>
              </p>
            )}
          </>
        )
      }
    </Loaded>
  )
}
