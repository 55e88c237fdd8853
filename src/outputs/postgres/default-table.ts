import { Message } from '../../mqtt/message.ts'
import { toJson } from '../json.ts'
import { defaultShape, type RowShape } from './values.ts'

/** With `each`: a row has the element in place of the payload, and its index or name. */
export const elementShape: RowShape = {
  columns: [...defaultShape.columns, { name: 'key', definition: 'text not null', isArrivalTime: false }],
  row(record, types) {
    const { item, key } = record.element!
    const message = new Message(record.message.topic, 0, false, Buffer.from(toJson(item)))
    return [...defaultShape.row({ ...record, message }, types), String(key)]
  },
}

/** The columns that identify a latest value. Undefined: the output has `columns`. */
export function defaultKey(shape: RowShape): string | undefined {
  return shape === defaultShape ? 'topic' : shape === elementShape ? 'topic, key' : undefined
}
