import type { VNode } from 'preact'
import { api, pagesOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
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
  const preview = async (): Promise<string> => {
    const { total = 0 } = await call(api.retained.list, { filter, tenant, limit: 1 })
    return `This deletes ${plural(total, 'retained message')}.`
  }
  const run = async (): Promise<string> => {
    let count = 0
    for await (const page of pagesOf((cursor?: string) => call(api.retained.deleteAll, { filter, tenant, cursor })))
      count += page.deleted
    return `Deleted ${plural(count, 'retained message')}.`
  }
  const question = `Delete the retained messages that match ${filter}${ofTenant(tenant)}? Subscribers receive an empty message for each topic.`
  return <Action label={label} question={question} danger preview={preview} run={run} />
}

function ofTenant(tenant: string | undefined): string {
  return tenant === undefined ? '' : ` in tenant ${tenant}`
}
