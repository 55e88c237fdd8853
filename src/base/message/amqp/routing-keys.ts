// The headers CC and BCC, with which a publisher adds routing keys to a message.
import { type FieldValue, isFieldArray } from './field-table.ts'

export const copyHeader = 'CC'
export const blindCopyHeader = 'BCC'

/** As in RabbitMQ, only the texts in a list are keys. */
export function keysIn(header: FieldValue | undefined): string[] {
  return isFieldArray(header) ? header.filter((key) => typeof key === 'string') : []
}
