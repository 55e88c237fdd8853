import type { Clock } from '../../base/host.ts'
import type { TimingWheel } from '../../sessions/wheel.ts'
import { RecordReader, RecordWriter } from '../../store/records/codec.ts'
import type { Channel, ChannelKind, ChannelListener } from './channel.ts'
import type { Cluster } from './cluster-port.ts'
import { json, struct, text, trailing, u8, variants, varint, writing } from './wire/fields.ts'
import { checkedJson, type Shape } from './wire/shapes.ts'

export interface NodeCallsContext {
  readonly cluster: Cluster
  readonly wheel: TimingWheel
  readonly clock: Clock
}

/** Serves a call. The reader is valid until the function returns; the answer may be given later. */
type Called = (reader: RecordReader, answer: (code: number, text?: string) => void, from: string) => void

export interface CallListener extends Omit<ChannelListener, 'frame'> {
  readonly called: Called
}

/** Writes the content of a call to a node. */
export type WriteCall = (writer: RecordWriter, node: string) => void

/** Undefined: the node has not answered. It may have handled the call. */
type Answered = (code: number | undefined, text?: string) => void

/** A call whose content and answer are JSON. */
export interface JsonCall<Request, Response> {
  readonly request: Shape<Request>
  readonly response: Shape<Response>
}

const callFrame = variants({
  /** The content of the call follows. */
  call: [0, struct({ number: varint })],
  answer: [1, struct({ number: varint, code: u8, text: trailing(text, undefined) })],
})

/**
 * Calls of a feature to the same feature on a node, which may be this one. Calls to one node keep their order. A call ends with its
 * answer, its time limit or the end of the link.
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
      unlinked: (node) => {
        this.#unlinked(node)
        listener.unlinked?.(node)
      },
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
    const isSent = this.#send(node, (writer) => {
      callFrame.write(writer, { type: 'call', number })
      write(writer, node)
    })
    if (!isSent) open.get(number)?.(undefined)
  }

  /** Calls a listener that was made with `servingJson`. @param then gets undefined if the node has not answered */
  callJson<Request, Response>(
    node: string,
    timeoutMs: number,
    shapes: JsonCall<Request, Response>,
    request: NoInfer<Request>,
    then: (response: NoInfer<Response> | undefined) => void,
  ): void {
    this.call(node, timeoutMs, writing(json(shapes.request), request), readingJson(shapes.response, then))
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

  #send(node: string, write: (writer: RecordWriter) => void): boolean {
    if (node !== this.channel.self) return this.channel.send(node, write)
    this.#frame(node, readerOf(write))
    return true
  }

  #frame(from: string, reader: RecordReader): void {
    const open = this.#openCallsTo(from)
    const frame = callFrame.read(reader)
    if (frame === undefined) return
    const { number } = frame
    if (frame.type === 'answer') return open?.get(number)?.(frame.code, frame.text)
    const answer = (code: number, text?: string): void => {
      // A node that has restarted uses the numbers again.
      if (this.#openCallsTo(from) !== open) return
      this.#send(from, writing(callFrame, { type: 'answer', number, code, text }))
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

/** Serves `NodeCalls.callJson`. A request with another shape closes the link. */
export function servingJson<Request, Response>(
  shapes: JsonCall<Request, Response>,
  serve: (request: Request, answer: (response: Response) => void, from: string) => void,
): Called {
  const request = json(shapes.request)
  return (reader, answer, from) => serve(request.read(reader), (response) => answer(0, JSON.stringify(response)), from)
}

/**
 * Reads an answer whose text is JSON. An answer with another shape closes the link, and the call ends as if it had no answer.
 * @param then gets undefined if the node has not answered, or has sent no text
 */
export function readingJson<Response>(
  shape: Shape<Response>,
  then: (response: Response | undefined) => void,
): Answered {
  return (_code, text) => {
    let response: Response | undefined
    try {
      if (text !== undefined) response = checkedJson(shape, text)
    } finally {
      then(response)
    }
  }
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
