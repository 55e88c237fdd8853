/** Why one record is refused. */
export interface RecordFault {
  readonly refusal: 'invalid' | 'timestamp' | 'too-large'
  /** The answer repeats it for each such record, so it is short. */
  readonly why: string
}

/** A refused record with its position in the batch, as Produce names it from version 8 on (KIP-467). */
interface NamedRecord {
  readonly index: number
  readonly message: string
}

/** A batch that a correct client may send. Its connection stays open. */
export class RefusedBatch extends Error {
  /** @param records empty: the batch is refused as a whole */
  constructor(
    readonly refusal: RecordFault['refusal'] | 'checksum' | 'old-format' | 'batch-too-large',
    why: string,
    readonly records: readonly NamedRecord[] = [],
  ) {
    super(why)
  }
}

/** Collects the faults of all records of a batch, so that a producer can tell them from the valid records. */
export class RecordFaults {
  readonly #records: NamedRecord[] = []
  /** It gives the error of the batch: that of a timestamp, as in Kafka, or else the first one. */
  #deciding: RecordFault | undefined = undefined

  add(index: number, fault: RecordFault): void {
    this.#records.push({ index, message: fault.why })
    if (this.#deciding === undefined || fault.refusal === 'timestamp') this.#deciding = fault
  }

  /** @throws RefusedBatch if a record has a fault */
  check(): void {
    if (this.#deciding) throw new RefusedBatch(this.#deciding.refusal, this.#deciding.why, this.#records)
  }
}
