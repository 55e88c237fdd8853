import type { VNode } from 'preact'
import type { BindingItem, ExchangeItem, ReachedQueue } from '../../api/exchanges.ts'
import { api } from '../../api/index.ts'
import { Card, Code, Loaded } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { visible } from '../format.ts'
import { useHasTenants } from '../in-use.ts'
import { useAnswer } from '../polling.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'

const exchangeColumns: Column<ExchangeItem>[] = [
  { head: 'Name', cell: (row) => <ExchangeLink name={row.name} tenant={row.tenant} /> },
  { head: 'Tenant', cell: (row) => row.tenant, isOptional: true },
  { head: 'Type', cell: (row) => row.type },
  { head: 'Features', cell: featuresOf, wide: true },
  { head: 'Arguments', cell: argumentsOf, wide: true },
  { head: 'Bindings', cell: (row) => row.bindings, right: true },
]

const bindingColumns: Column<BindingItem>[] = [
  { head: 'Routing key', cell: (row) => <Code text={row.routingKey} /> },
  { head: 'To', cell: (row) => row.destinationType },
  {
    head: 'Destination',
    cell: ({ destination, address, tenant }) =>
      address ? (
        <QueueLink name={destination} address={address} />
      ) : (
        <ExchangeLink name={destination} tenant={tenant} />
      ),
  },
  { head: 'Arguments', cell: argumentsOf },
]

const reachedColumns: Column<ReachedQueue>[] = [
  { head: 'Queue or stream', cell: (row) => <QueueLink {...row} /> },
  { head: 'Via alternate exchange', cell: (row) => row.alternate },
]

export function Exchanges({ query: { tenant } }: PageProps): VNode {
  const hasTenants = useHasTenants()
  return (
    <Card title="AMQP exchanges">
      {(hasTenants || tenant !== undefined) && (
        <Form submit="Search" run={(values) => goTo(linkTo('exchanges', values))}>
          <Field label="Tenant" name="tenant" defaultValue={tenant} />
        </Form>
      )}
      <PagedTable route={api.exchanges.list} query={{ tenant }} columns={exchangeColumns}>
        No exchanges.
      </PagedTable>
    </Card>
  )
}

export function Exchange({ query: { name: exchange = '', tenant } }: PageProps): VNode {
  // Of the routes for one exchange, only this one says that it does not exist.
  return (
    <Loaded from={useAnswer(api.exchanges.route, { tenant, exchange, limit: 1 }, 'rare')}>
      {() => <Routing exchange={exchange} tenant={tenant} />}
    </Loaded>
  )
}

function Routing({ exchange, tenant }: { exchange: string; tenant: string | undefined }): VNode {
  return (
    <>
      <Card title="Which queues does a message reach?">
        <Form
          submit="Show queues"
          run={({ routingKey, headers }) =>
            Promise.resolve(
              <PagedTable
                route={api.exchanges.route}
                query={{ tenant, exchange, routingKey, headers }}
                columns={reachedColumns}
              >
                No queue or stream would receive this message.
              </PagedTable>,
            )
          }
        >
          <Field label="Routing key" name="routingKey" placeholder="e.g. orders.eu.new" />
          <Field label="Headers as JSON" name="headers" placeholder='e.g. {"format": "pdf"}' />
        </Form>
      </Card>
      <Card title={tenant ? `Bindings in tenant ${tenant}` : 'Bindings'}>
        <PagedTable route={api.bindings.list} query={{ tenant: tenant ?? '', exchange }} columns={bindingColumns}>
          No bindings. Declare them in an application, or with <code>godwit bindings add</code>.
        </PagedTable>
      </Card>
    </>
  )
}

function ExchangeLink({ name, tenant }: Pick<ExchangeItem, 'name' | 'tenant'>): VNode {
  return <a href={linkTo('exchange', { name, tenant })}>{visible(name)}</a>
}

function QueueLink({ name, address }: ReachedQueue): VNode {
  const [kind, stored] = address.slice(1).split('/')
  return <a href={linkTo(kind!, { name: stored })}>{visible(name)}</a>
}

function featuresOf({ builtIn, durable, autoDelete, internal }: ExchangeItem): string {
  if (builtIn) return 'built in'
  return [durable && 'durable', autoDelete && 'auto-delete', internal && 'internal'].filter(Boolean).join(', ')
}

function argumentsOf(row: Pick<BindingItem, 'arguments'>): VNode | undefined {
  return Object.keys(row.arguments).length === 0 ? undefined : <Code text={JSON.stringify(row.arguments)} />
}
