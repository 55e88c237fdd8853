// A job is a function of a record. For a large payload it runs in the payload worker, so that clients do not wait for it. Only its
// results return, because copying the decoded value would take as long as decoding it.

import { Message } from '../../base/message/message.ts'
import { Topic } from '../../base/message/topic.ts'
import type { WaitingSteps } from '../../base/util/steps.ts'
import type { PayloadFormat } from '../formats/formats.ts'
import { pack, type Packed, unpack, workerFunction } from '../formats/portable.ts'
import { contentBytesOf, DecodedPayload } from './decoded-payload.ts'
import type { FieldAccess, FieldObserver } from './fields.ts'
import { outlineOf } from './outline.ts'
import { largeSize } from './payload.ts'
import { NoFields, NothingToSend, type OutputRecord, RecordError } from './record.ts'

type Job<A extends unknown[], T> = (record: OutputRecord, ...args: A) => T
type JobRequest = ReturnType<typeof requestOf>

/** What happens in the worker, for the main thread to repeat. */
type JobEvent =
  | readonly ['result', unknown]
  | readonly ['read', ...Parameters<FieldObserver['read']>]
  | readonly ['failed', source: string]
  | readonly ['note', unknown]
  | readonly ['error', kind: number, message: string, summary: string | undefined]

/** Subclasses come first. */
const errorClasses = [NothingToSend, NoFields, RecordError]

export const isLarge = (record: OutputRecord): boolean => contentBytesOf(record) >= largeSize

/** Passes the results of a `workerFunction` to `take`, one in each step. Its arguments must be plain data or `portable`. */
export function* eachResult<A extends unknown[], T>(
  take: (result: T) => void,
  job: Job<A, Iterable<T>>,
  record: OutputRecord,
  ...args: A
): WaitingSteps<void> {
  const events = isLarge(record) && record.worker && (yield* record.worker.run(requestOf(record, pack([job, ...args]))))
  for (const item of events || job(record, ...args)) {
    if (events) repeat(item as JobEvent, record, take as (result: unknown) => void)
    else take(item as T)
    yield
  }
}

const onlyResult = workerFunction(
  'onlyResult',
  (record: OutputRecord, job: Job<unknown[], unknown>, args: unknown[]) => [job(record, ...args)],
)

/** As `eachResult`, for a job with one result. */
export function* resultOf<A extends unknown[], T>(job: Job<A, T>, record: OutputRecord, ...args: A): WaitingSteps<T> {
  let result: unknown
  yield* eachResult((one) => (result = one), onlyResult, record, job as Job<unknown[], T>, args)
  return result as T
}

function requestOf(record: OutputRecord, call: Packed) {
  const { message, offset, partition = 0, firstOffset, atMs, decoded, fields, note } = record
  const { topic, qos, retain, properties, origin } = message
  return {
    call,
    message: { topic: topic.name, qos, retain, payload: message.payload(), properties, origin },
    place: { offset, partition, firstOffset, atMs },
    id: record.id(),
    format: pack(decoded?.format),
    isObserved: fields !== undefined,
    takesNotes: note !== undefined,
  }
}

function repeat(event: JobEvent, { fields, note }: OutputRecord, take: (result: unknown) => void): void {
  switch (event[0]) {
    case 'result':
      return take(event[1])
    case 'read':
      return fields!.read(event[1], event[2], event[3], event[4])
    case 'failed':
      return fields!.failed(event[1])
    case 'note':
      return note!(event[1] as never)
    case 'error': {
      const type = errorClasses[event[1]]
      throw type ? new type(event[2], event[3]) : new Error(event[2])
    }
  }
}

/** Runs in the worker. */
export function* jobEvents(request: unknown): Generator<JobEvent> {
  const observed: JobEvent[] = []
  try {
    const [job, ...args] = unpack((request as JobRequest).call) as [Job<unknown[], Iterable<unknown>>, ...unknown[]]
    for (const result of job(recordOf(request as JobRequest, observed), ...args)) yield ['result', result]
  } catch (error) {
    const kind = errorClasses.findIndex((type) => error instanceof type)
    observed.push(['error', kind, (error as Error).message, (error as RecordError).summary])
  }
  yield* observed
}

/** `when` and the conversion are separate jobs, and several outputs may have the same message. */
let lastDecoded: { readonly message: Message; readonly decoded: DecodedPayload } | undefined

function recordOf(request: JobRequest, observed: JobEvent[]): OutputRecord {
  const { topic, qos, retain, payload, properties, origin } = request.message
  const message = new Message(new Topic(topic, Buffer.from(topic)), qos, retain, payload, 0, payload.length, properties)
  message.origin = origin
  const format = unpack(request.format) as PayloadFormat | undefined
  const isKnown =
    lastDecoded !== undefined &&
    lastDecoded.decoded.format === format &&
    lastDecoded.message.origin.sparkplug?.birth === origin.sparkplug?.birth &&
    Buffer.compare(lastDecoded.message.payload(), payload) === 0
  if (!isKnown) lastDecoded = format && { message, decoded: new DecodedPayload(format) }
  return {
    ...request.place,
    message,
    decoded: lastDecoded?.decoded,
    id: () => request.id,
    fields: request.isObserved ? recorderOf(observed) : undefined,
    note: request.takesNotes ? (note) => void observed.push(['note', note]) : undefined,
  }
}

/** A loop can read a field a million times, but an observer counts only the first miss, and the first hit before and after it. */
function recorderOf(observed: JobEvent[]): FieldObserver {
  const [found, missed] = [new Set<FieldAccess>(), new Set<FieldAccess>()]
  const outlines = new Map<unknown, unknown>()
  return {
    read(field, container, key, isFound) {
      const seen = isFound ? found : missed
      if (seen.has(field)) return
      seen.add(field)
      if (!isFound) found.delete(field)
      const outline = outlines.getOrInsertComputed(container, outlineOf)
      observed.push(['read', field, outline, typeof key === 'string' ? key : undefined, isFound])
    },
    failed: (source) => void observed.push(['failed', source]),
  }
}
