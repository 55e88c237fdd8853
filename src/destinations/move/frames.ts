import { json } from '../../coordination/port/wire/fields.ts'
import {
  array,
  boolean,
  both,
  number,
  object,
  objectWith,
  oneOf,
  optional,
  type Shape,
  string,
  tuple,
  type TypeOf,
  unionByType,
} from '../../coordination/port/wire/shapes.ts'
import { bindingShape } from '../bindings/binding.ts'
import type { StoredState } from '../life/codec.ts'
import { arrivalPeriodShape } from '../log/arrival-times.ts'
import { storedField } from '../shapes.ts'
import { outputRowShape, producerRowShape, stateFields, storedOffsetShape, transactionRowShape } from '../tables.ts'

// `protocol.ts` shows the order of the steps.

export type MoveStep = TypeOf<typeof stepShape>

/** The messages [from, end) of a log were removed after they were sent. */
export interface Removal {
  readonly log: number
  readonly from: number
  end: number
  /** The size of a single message, which then need not be read; else 0. */
  readonly bytes: number
}

/** A part that is in a move already is not offered. */
const absent = oneOf(undefined)

const state = object<StoredState>({
  ...stateFields,
  isRetired: storedField(boolean),
  isSuperseded: optional(oneOf(true)),
  isRestored: optional(oneOf(true)),
  arrival: absent,
  departure: absent,
})

function byKey<Row>(row: Shape<Row>): Shape<readonly (readonly [string, Row])[]> {
  return array(tuple<[string, Row]>(string, row))
}

/** The rows of a destination in the tables with these names. Without `producers`, there are none. */
const rows = objectWith({
  offsets: byKey(storedOffsetShape),
  failures: byKey(array(tuple<[number, number]>(number, number))),
  outputs: byKey(outputRowShape),
  producers: optional(byKey(producerRowShape)),
})

const noFields = objectWith({})

/** The beginning of each frame of a move. */
const stepShape = unionByType('ignored', {
  offer: objectWith({
    state,
    /** The number of its logs. */
    logs: number,
    bytes: number,
    needsDisk: boolean,
    isDrain: boolean,
    /** Asks for a copy before the cut. */
    copiesFirst: optional(boolean),
    /** Undefined: it has none. */
    bindings: optional(array(bindingShape)),
  }),
  cut: objectWith({ marks: byKey(array(number)) }),
  /** Followed by messages: offset varint · arrival time f64 · body as in the store, with the expiry as the time left */
  batch: objectWith({ log: number }),
  removed: objectWith({ removals: array(object<Removal>({ log: number, from: number, end: number, bytes: number })) }),
  /** Followed by an `OffsetPage` for each key. Only for a stream that has had Kafka transactions. */
  transactions: objectWith({ rows: array(transactionRowShape), pageKeys: array(string) }),
  /** `ends` has the next offset of each log. */
  end: objectWith({ ends: array(number), rows, periods: optional(array(arrivalPeriodShape)) }),
  refused: objectWith({ why: string }),
  holding: noFields,
  next: noFields,
  complete: noFields,
  commit: noFields,
  done: noFields,
  abort: noFields,
})

export const moveFrame = json(both(object({ address: string, id: string }), stepShape))
