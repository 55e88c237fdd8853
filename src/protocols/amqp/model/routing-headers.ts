import { maxShortTextBytes } from '../../../base/message/amqp/bytes.ts'
import { encodeTable, isFieldArray, splitTable } from '../../../base/message/amqp/field-table.ts'
import { blindCopyHeader, copyHeader, keysIn } from '../../../base/message/amqp/routing-keys.ts'
import { invalid } from '../wire/errors.ts'

/** Each copy of a message has all keys, so their cost grows with the square of this number. */
const maxKeys = 256

/** What the headers CC and BCC of a publisher say. */
export interface RoutingHeaders {
  readonly keys: readonly string[]
  /** The encoded headers without a list BCC. Undefined: they have none. */
  readonly shown: Buffer | undefined
  /** BCC is no list, so it stays an ordinary header. */
  readonly showsBlindCopy: boolean
}

const none: RoutingHeaders = { keys: [], shown: undefined, showsBlindCopy: false }

/** @throws AmqpError 406, or AmqpSyntaxError */
export function routingHeadersOf(headers: Buffer | undefined): RoutingHeaders {
  // Both names contain these bytes. Few other headers do, so most tables are not decoded again.
  if (headers?.includes(copyHeader) !== true) return none
  const fields = splitTable(headers)
  const blind = fields.get(blindCopyHeader)?.decode()
  const keys = [...keysIn(fields.get(copyHeader)?.decode()), ...keysIn(blind)]
  if (keys.length > maxKeys)
    throw invalid(`the CC and BCC headers allow at most ${maxKeys} keys, but have ${keys.length}`)
  if (keys.some((key) => Buffer.byteLength(key) > maxShortTextBytes))
    throw invalid(`a key in the CC and BCC headers must not exceed ${maxShortTextBytes} bytes`)
  if (!isFieldArray(blind)) return { keys, shown: undefined, showsBlindCopy: blind !== undefined }
  fields.delete(blindCopyHeader)
  return { keys, shown: encodeTable(fields), showsBlindCopy: false }
}
