import type { IClientOptions, MqttClient } from 'mqtt'
import type { VNode } from 'preact'
import { useMemo } from 'preact/hooks'
import { Card, Code, Empty, Facts, Problem } from '../components/display.tsx'
import { Field, Form, Select, type Values } from '../components/form.tsx'
import { PayloadText } from '../components/payload-text.tsx'
import { type Column, Table } from '../components/table.tsx'
import { time } from '../format.ts'
import { useLogin } from '../login.tsx'
import { changeFilters, connect, payloadOf, type Received, useMqtt } from '../mqtt-connection.ts'

type QoS = 0 | 1 | 2

const qosOptions = ['1', '0', '2']
const clientId = `dashboard-${Math.random().toString(36).slice(2, 8)}`

/** With its default id, the client declares itself as a tool. With another one, it stands in for a device. */
function declarationOf({ clientId: id }: Values): IClientOptions {
  return id === clientId ? { properties: { userProperties: { 'godwit-tool': 'dashboard' } } } : {}
}

const messageColumns: Column<Received>[] = [
  { head: 'Time', cell: (row) => time(row.atMs) },
  { head: 'Topic', cell: (row) => <Code text={row.topic} /> },
  { head: 'Payload', cell: (row) => <ReceivedPayload bytes={row.bytes} /> },
  { head: 'Retained', cell: (row) => row.retain },
  { head: 'QoS', cell: (row) => row.qos, right: true },
]

function ReceivedPayload({ bytes }: { bytes: Uint8Array }): VNode {
  return <PayloadText of={useMemo(() => payloadOf(bytes), [bytes])} />
}

export function TestClient(): VNode {
  const { webSockets } = useLogin()
  const { client, error, filters, messages } = useMqtt()
  if (webSockets.length === 0)
    return (
      <Card title="Connection">
        <Empty>
          This node has no WebSocket listener. Add one, for example with <code>--listen ws://127.0.0.1:8083/mqtt</code>.
          For a browser on another machine, use an address that it can reach.
        </Empty>
      </Card>
    )
  return (
    <>
      <Card title="Connection" actions={client && <button onClick={() => client.end()}>Disconnect</button>}>
        <Problem text={error} />
        {client ? (
          <Facts
            of={{ 'Connected as': client.options.clientId, User: client.options.username, Protocol: 'MQTT 5.0' }}
          />
        ) : (
          <Form
            submit="Connect"
            run={({ url, ...options }) => connect(url!, { ...options, ...declarationOf(options) })}
          >
            <Select label="Listener" name="url" options={webSockets} />
            <Field label="Client ID" name="clientId" defaultValue={clientId} required />
            <Field label="User" name="username" />
            <Field label="Password" name="password" type="password" autocomplete="new-password" />
          </Form>
        )}
      </Card>
      {client && (
        <div class="columns">
          <Subscribe client={client} filters={filters} />
          <Publish client={client} />
        </div>
      )}
      <Card title="Received messages">
        <Table columns={messageColumns} rows={messages} rowKey={({ number }) => String(number)}>
          Connect and subscribe to see messages here.
        </Table>
      </Card>
    </>
  )
}

function Subscribe({ client, filters }: { client: MqttClient; filters: readonly string[] }): VNode {
  const subscribe = async ({ filter = '', qos }: Values): Promise<void> => {
    await client.subscribeAsync(filter, { qos: Number(qos) as QoS })
    changeFilters((before) => [...new Set([...before, filter])])
  }
  const unsubscribe = (filter: string): void =>
    void client.unsubscribe(filter, () => changeFilters((before) => before.filter((other) => other !== filter)))
  const columns: Column<string>[] = [
    { head: 'Filter', cell: (filter) => <Code text={filter} /> },
    { head: 'Action', cell: (filter) => <button onClick={() => unsubscribe(filter)}>Unsubscribe</button>, right: true },
  ]
  return (
    <Card title="Subscribe">
      <Form submit="Subscribe" run={subscribe}>
        <Field label="Topic filter" name="filter" placeholder="test/#" required />
        <Select label="QoS" name="qos" options={qosOptions} />
      </Form>
      <Table columns={columns} rows={filters} rowKey={String}>
        No subscriptions yet.
      </Table>
    </Card>
  )
}

function Publish({ client }: { client: MqttClient }): VNode {
  const publish = async ({ topic = '', payload = '', qos, retain }: Values): Promise<string> => {
    if (/[+#]/.test(topic)) throw new Error('The topic must not contain the wildcards + and #.')
    await client.publishAsync(topic, payload, { qos: Number(qos) as QoS, retain: retain !== undefined })
    return `Published to ${topic} at ${time(Date.now())}.`
  }
  return (
    <Card title="Publish">
      <Form submit="Publish" run={publish}>
        <Field label="Topic" name="topic" placeholder="test/hello" required />
        <Field label="Payload" name="payload" />
        <Select label="QoS" name="qos" options={qosOptions} />
        <Field label="Retain" name="retain" type="checkbox" />
      </Form>
    </Card>
  )
}
