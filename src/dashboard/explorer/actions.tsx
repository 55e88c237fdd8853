import type { VNode } from 'preact'
import { api, pagesOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Field, Select, TextArea, type Values } from '../components/form.tsx'
import { many } from '../format.ts'

/** A topic as the clients of its tenant write it. */
interface Named {
  readonly topic: string
  readonly tenant?: string | undefined
}

/** Without a topic, the dialog asks for one. @param text the payload that the dialog begins with */
export function Publish({ topic, tenant, text }: Partial<Named> & { text?: string | undefined }): VNode {
  const run = async ({ name = topic, payload = '', format, qos, retain }: Values): Promise<string> => {
    const content = format === 'hex' ? { payload: base64Of(payload), encoding: 'base64' } : { payload }
    const message = { topic: name, tenant, ...content, qos: Number(qos), retain: retain !== undefined }
    const { refused, stopped = refused[0] } = await call(api.messages.publish, { messages: [message] })
    if (stopped) throw new Error(stopped.reason)
    return `Published to ${name}.`
  }
  const question = topic === undefined ? 'Publish a message.' : `Publish a message to ${topic}${ofTenant(tenant)}.`
  return (
    <Action label="Publish" question={question} primary run={run}>
      {topic === undefined && <Field label="Topic" name="name" required />}
      <TextArea label="Payload" name="payload" defaultValue={text} />
      <Select label="Format" name="format" options={['text', 'hex']} />
      <Select label="QoS" name="qos" options={['0', '1', '2']} defaultValue="1" />
      <Field label="Retain" name="retain" type="checkbox" />
    </Action>
  )
}

function base64Of(hex: string): string {
  const digits = hex.replace(/\s/g, '')
  if (digits.length % 2 === 1 || /[^\da-f]/i.test(digits))
    throw new Error('Payload: must be pairs of hexadecimal digits, such as 01 ff.')
  return btoa(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16))))
}

/** Deletes the retained messages that match a filter. */
export function DeleteRetained({ label, filter, tenant }: { label: string; filter: string; tenant?: string }): VNode {
  const preview = async (): Promise<string> => {
    const { total = 0 } = await call(api.retained.list, { filter, tenant, limit: 1 })
    return `This deletes ${many(total, 'retained message')}.`
  }
  const run = async (): Promise<string> => {
    let count = 0
    for await (const page of pagesOf((cursor?: string) => call(api.retained.deleteAll, { filter, tenant, cursor })))
      count += page.deleted
    return `Deleted ${many(count, 'retained message')}.`
  }
  const question = `Delete what is retained for ${filter}${ofTenant(tenant)}? Subscribers get an empty message for each topic.`
  return <Action label={label} question={question} danger preview={preview} run={run} />
}

function ofTenant(tenant: string | undefined): string {
  return tenant === undefined ? '' : ` of the tenant ${tenant}`
}
