import type { VNode } from 'preact'
import { api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Field, Select, type Values } from '../components/form.tsx'
import { contentOf, PayloadFields } from '../components/payload-fields.tsx'
import { plural, visible } from '../format.ts'

/** A topic as the clients of its tenant write it. */
interface Named {
  readonly topic: string
  readonly tenant?: string | undefined
}

/** Without a topic, the dialog asks for one. @param text the payload that the dialog begins with */
export function Publish({ topic, tenant, text }: Partial<Named> & { text?: string | undefined }): VNode {
  const run = async (values: Values): Promise<string | VNode> => {
    const { name = topic, qos, retain } = values
    const message = { topic: name, tenant, ...contentOf(values), qos: Number(qos), retain: retain !== undefined }
    const { noRecipient } = await call(api.messages.publish, { messages: [message] })
    if (!noRecipient?.length) return `Published to ${name}.`
    return <p class="notice warn">{visible(`Published to ${name}, but the message had no recipient.`)}</p>
  }
  const question = topic === undefined ? 'Publish a message.' : `Publish a message to ${topic}${ofTenant(tenant)}.`
  return (
    <Action label="Publish" question={question} primary run={run}>
      {topic === undefined && <Field label="Topic" name="name" required />}
      <PayloadFields text={text} />
      <Select label="QoS" name="qos" options={['0', '1', '2']} defaultValue="1" />
      <Field label="Retain" name="retain" type="checkbox" />
    </Action>
  )
}

/** Deletes the retained messages that match a filter. */
export function DeleteRetained({ label, filter, tenant }: { label: string; filter: string; tenant?: string }): VNode {
  const done = async ({ deleted, next }: { deleted: number; next?: string }): Promise<string> => {
    while (next !== undefined) {
      const page = await call(api.retained.deleteAll, { filter, tenant, cursor: next })
      deleted += page.deleted
      next = page.next
    }
    return `Deleted ${plural(deleted, 'retained message')}.`
  }
  const question = `Delete the retained messages that match ${filter}${ofTenant(tenant)}? Subscribers receive an empty message for each topic.`
  return (
    <Destructive
      label={label}
      question={question}
      route={api.retained.deleteAll}
      input={() => ({ filter, tenant })}
      done={done}
    />
  )
}

function ofTenant(tenant: string | undefined): string {
  return tenant === undefined ? '' : ` in tenant ${tenant}`
}
