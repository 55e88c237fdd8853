import type { BrokerServices } from '../broker-services.ts'
import { CorruptRecordError, RecordReader, RecordWriter } from '../store/records/codec.ts'
import { parseJson } from '../util/attempt.ts'
import type { Channel, ChannelKind, ChannelListener } from './channel.ts'

export type NodeCallsContext = Pick<BrokerServices, 'cluster' | 'wheel' | 'clock'>

/** Serves a call. The reader is valid until the function returns; the answer may be given later. */
type Called = (reader: RecordReader, answer: (code: number, text?: string) => void, from: string) => void

interface CallListener extends Omit<ChannelListener, 'frame'> {
  readonly called: Called
}

/** Writes the content of a call to a node. */
export type WriteCall = (writer: RecordWriter, node: string) => void

/** Undefined: the node has not answered. It may have handled the call. */
type Answered = (code: number | undefined, text?: string) => void

export const CallFrame = { call: 0, answer: 1 } as const

/**
 * Calls of a feature to the same feature on a node, which may be this one. Calls to one node keep their order. A call ends with its
 * answer, its time limit or the end of the link.
 *
 *   call     0 (u8) · number of the call (varint) · content
 *   answer   1 (u8) · number of the call (varint) · code (u8) · optional text
 */
export class NodeCalls {
  readonly channel: Channel
  readonly #context: NodeCallsContext
  readonly #called: Called
  /** The open calls of each link, by their number. */
  readonly #links = new Map<string, Map<number, Answered>>()
  readonly #callsToSelf = new Map<number, Answered>()
  #number = 0

  /** Create it before the cluster is restored. */
  constructor(kind: ChannelKind, context: NodeCallsContext, listener: CallListener) {
    this.#context = context
    this.#called = listener.called
    this.channel = context.cluster.channel(kind, {
      ...listener,
      frame: (from, reader) => this.#frame(from, reader),
      linked: (node) => {
        this.#unlinked(node)
        this.#links.set(node, new Map())
        listener.linked?.(node)
      },
      unlinked: (node) => this.#unlinked(node),
    })
  }

  /** Other nodes with a link, including those that do not have the feature. */
  linked(): Iterable<string> {
    return this.#links.keys()
  }

  /** `then` is called exactly once, perhaps at once. */
  call(node: string, timeoutMs: number, write: WriteCall, then: Answered): void {
    const { wheel, clock } = this.#context
    const open = this.#openCallsTo(node)
    if (open === undefined) return then(undefined)
    const number = ++this.#number
    const timer = wheel.at(clock.now() + timeoutMs, () => open.get(number)?.(undefined))
    open.set(number, (code, text) => {
      open.delete(number)
      timer.discard()
      then(code, text)
    })
    if (!this.#send(node, CallFrame.call, number, write)) open.get(number)?.(undefined)
  }

  /** Calls a listener that was made with `servingJson`. @param then gets undefined if the node has not answered */
  callJson(node: string, timeoutMs: number, request: object, then: (response: unknown) => void): void {
    const write = (writer: RecordWriter): void => writer.text(JSON.stringify(request))
    this.call(node, timeoutMs, write, (_code, text) => then(text === undefined ? undefined : parseJson(text)))
  }

  /** Calls several nodes. The answers have their order. */
  callAll(
    nodes: readonly string[],
    timeoutMs: number,
    write: WriteCall,
    then: (codes: readonly (number | undefined)[]) => void,
  ): void {
    gather(nodes, (node, answered) => this.call(node, timeoutMs, write, answered), then)
  }

  /** Calls all nodes with a link, and waits for the reachable ones. */
  tellAll(timeoutMs: number, write: WriteCall, then: () => void): void {
    const reachable = this.channel.nodes()
    // A node has a link some time before it counts as reachable.
    for (const node of this.linked()) if (!reachable.includes(node)) this.call(node, 0, write, () => {})
    this.callAll(reachable, timeoutMs, write, then)
  }

  #openCallsTo(node: string): Map<number, Answered> | undefined {
    return node === this.channel.self ? this.#callsToSelf : this.#links.get(node)
  }

  #send(node: string, type: number, number: number, writeContent: WriteCall): boolean {
    const write = (writer: RecordWriter): void => {
      writer.u8(type)
      writer.varint(number)
      writeContent(writer, node)
    }
    if (node !== this.channel.self) return this.channel.send(node, write)
    this.#frame(node, readerOf(write))
    return true
  }

  #frame(from: string, reader: RecordReader): void {
    const open = this.#openCallsTo(from)
    const type = reader.u8()
    const number = reader.varint()
    if (type === CallFrame.answer) return open?.get(number)?.(reader.u8(), reader.left > 0 ? reader.text() : undefined)
    if (type !== CallFrame.call) return
    const answer = (code: number, text?: string): void => {
      // A node that has restarted uses the numbers again.
      if (this.#openCallsTo(from) !== open) return
      this.#send(from, CallFrame.answer, number, (writer) => {
        writer.u8(code)
        if (text !== undefined) writer.text(text)
      })
    }
    this.#called(reader, answer, from)
  }

  #unlinked(node: string): void {
    const open = this.#links.get(node)
    if (open === undefined) return
    this.#links.delete(node)
    // A link may fail while a message is being routed, when the callers must not write to the store.
    if (open.size > 0) this.#context.clock.endOfTurn(() => open.forEach((answered) => answered(undefined)))
  }
}

/** Serves `NodeCalls.callJson`: the content of the call and the text of the answer are JSON. */
export function servingJson(
  serve: (request: object, answer: (response: object) => void, from: string) => void,
): Called {
  return (reader, answer, from) => serve(readJson(reader), (response) => answer(0, JSON.stringify(response)), from)
}

/** @throws CorruptRecordError */
export function readJson(reader: RecordReader): object {
  const value = parseJson(reader.text())
  if (typeof value === 'object' && value !== null) return value
  throw new CorruptRecordError('a call of another node is not a JSON object')
}

/** A reader of what `write` writes. */
export function readerOf(write: (writer: RecordWriter) => void): RecordReader {
  const writer = new RecordWriter()
  write(writer)
  return new RecordReader().over(writer.view(), 0, writer.length)
}

/** `Promise.all` for callbacks, which the simulations need. */
export function gather<Item, Result>(
  items: readonly Item[],
  ask: (item: Item, answer: (result: Result) => void) => void,
  then: (results: Result[]) => void,
): void {
  const results: Result[] = []
  let left = items.length
  if (left === 0) then(results)
  for (const [at, item] of items.entries())
    ask(item, (result) => {
      results[at] = result
      if (--left === 0) then(results)
    })
}
