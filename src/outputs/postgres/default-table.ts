import { toJson } from '../../payloads/expressions/json.ts'
import { Payload } from '../../payloads/expressions/payload.ts'
import { defaultRow, defaultShape, type RowShape } from './values.ts'

/** With `each`: a row has the element in place of the payload, and its index or name. */
export const elementShape: RowShape = {
  columns: [...defaultShape.columns, { name: 'key', definition: 'text not null', isArrivalTime: false }],
  row(record) {
    const { item, key } = record.element!
    const bytes = Buffer.from(toJson(item))
    return [...defaultRow(record, new Payload(bytes), bytes), String(key)]
  },
}

/** The columns that identify a latest value. Undefined: the output has `columns`. */
export function defaultKey(shape: RowShape): string | undefined {
  return shape === defaultShape ? 'topic' : shape === elementShape ? 'topic, key' : undefined
}
