import type { VNode } from 'preact'
import { hexOf, type Payload } from '../explorer/payload.ts'
import { Select, TextArea, type Values } from './form.tsx'

/** What the fields show of a payload. A text field changes line ends to LF. */
export function payloadValues({ payload = '', encoding }: Payload): { text: string; format: 'text' | 'hex' } {
  if (encoding !== 'base64') return { text: payload.replace(/\r\n?/g, '\n'), format: 'text' }
  return { text: hexOf(atob(payload)), format: 'hex' }
}

/** @param text the payload that the fields begin with */
export function PayloadFields({ text, format }: { text?: string | undefined; format?: string }): VNode {
  return (
    <>
      <TextArea label="Payload" name="payload" defaultValue={text} />
      <Select label="Format" name="format" options={['text', 'hex']} defaultValue={format} />
    </>
  )
}

/** The input of `PayloadFields`, as the admin API takes it. @throws Error that names the field */
export function contentOf({ payload = '', format }: Values): { payload: string; encoding?: 'base64' } {
  if (format !== 'hex') return { payload }
  const digits = payload.replace(/\s/g, '')
  if (digits.length % 2 === 1 || /[^\da-f]/i.test(digits))
    throw new Error('Payload: must be pairs of hexadecimal digits, such as 01 ff.')
  return { payload: btoa(digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)))), encoding: 'base64' }
}
