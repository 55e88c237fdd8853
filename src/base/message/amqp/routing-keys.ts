// The headers CC and BCC, with which a publisher adds routing keys to a message.
import { type FieldValue, isFieldArray } from './field-table.ts'

export const copyHeader = 'CC'
export const blindCopyHeader = 'BCC'

/** As in RabbitMQ, only the texts in a list are keys. */
export function keysIn(header: FieldValue | undefined): string[] {
  return isFieldArray(header) ? header.filter((key) => typeof key === 'string') : []
}

/**
 * Like RabbitMQ, it removes the first occurrence of each key of BCC, which decides the order if a key is repeated.
 * @param keys the routing key, the keys of the header `copies`, and those of BCC
 */
export function withoutBlindKeys(keys: readonly string[], copies: FieldValue | undefined): string[] {
  const shown = [...keys]
  for (const blind of keys.slice(1 + keysIn(copies).length)) shown.splice(shown.indexOf(blind), 1)
  return shown
}
