import type { BrokerServices } from '../broker-services.ts'
import type { RecordReader, RecordWriter } from '../store/records/codec.ts'
import type { Channel, ChannelKind, ChannelListener } from './channel.ts'

export type NodeCallsContext = Pick<BrokerServices, 'cluster' | 'wheel' | 'clock'>

interface CallListener extends Omit<ChannelListener, 'frame'> {
  /** The reader is valid during the call; the answer may be given later. */
  called(reader: RecordReader, answer: (code: number, text?: string) => void, from: string): void
}

/** Writes the content of a call to a node. */
export type WriteCall = (writer: RecordWriter, node: string) => void

/** Undefined: the node has not answered. It may have handled the call. */
type Answered = (code: number | undefined, text?: string) => void

const Frame = { call: 0, answer: 1 } as const

/**
 * Calls of other nodes that are answered with a number.
 *
 *   call     0 (u8) · number of the call (varint) · content
 *   answer   1 (u8) · number of the call (varint) · code (u8) · optional text
 */
export class NodeCalls {
  readonly channel: Channel
  readonly #context: NodeCallsContext
  /** The open calls of each link, by their number. */
  readonly #links = new Map<string, Map<number, Answered>>()
  #number = 0

  constructor(kind: ChannelKind, context: NodeCallsContext, listener: CallListener) {
    this.#context = context
    this.channel = context.cluster.channel(kind, {
      ...listener,
      frame: (from, reader) => this.#frame(from, reader, listener),
      linked: (node) => {
        this.#unlinked(node)
        this.#links.set(node, new Map())
        listener.linked?.(node)
      },
      unlinked: (node) => this.#unlinked(node),
    })
  }

  /** Nodes with a link, including those that do not have the feature. */
  linked(): Iterable<string> {
    return this.#links.keys()
  }

  /** `then` is called exactly once, perhaps at once. */
  call(node: string, timeoutMs: number, write: WriteCall, then: Answered): void {
    const { wheel, clock } = this.#context
    const open = this.#links.get(node)
    if (open === undefined) return then(undefined)
    const number = ++this.#number
    const timer = wheel.at(clock.now() + timeoutMs, () => open.get(number)?.(undefined))
    open.set(number, (code, text) => {
      open.delete(number)
      timer.discard()
      then(code, text)
    })
    if (!this.#send(node, Frame.call, number, write)) open.get(number)?.(undefined)
  }

  /** Calls several nodes. The answers have their order. */
  callAll(
    nodes: readonly string[],
    timeoutMs: number,
    write: WriteCall,
    then: (codes: readonly (number | undefined)[]) => void,
  ): void {
    const codes: (number | undefined)[] = []
    let left = nodes.length
    if (left === 0) return then(codes)
    for (const [at, node] of nodes.entries())
      this.call(node, timeoutMs, write, (code) => {
        codes[at] = code
        if (--left === 0) then(codes)
      })
  }

  /** Calls all nodes with a link, and waits for the reachable ones. */
  tellAll(timeoutMs: number, write: WriteCall, then: () => void): void {
    const reachable = this.channel.nodes()
    // A node has a link some time before it counts as reachable.
    for (const node of this.linked()) if (!reachable.includes(node)) this.call(node, 0, write, () => {})
    this.callAll(reachable, timeoutMs, write, then)
  }

  #send(node: string, type: number, number: number, write: WriteCall): boolean {
    return this.channel.send(node, (writer) => {
      writer.u8(type)
      writer.varint(number)
      write(writer, node)
    })
  }

  #frame(from: string, reader: RecordReader, listener: CallListener): void {
    const link = this.#links.get(from)
    const type = reader.u8()
    const number = reader.varint()
    if (type === Frame.answer) link?.get(number)?.(reader.u8(), reader.left > 0 ? reader.text() : undefined)
    else if (type === Frame.call)
      listener.called(
        reader,
        (code, text) => {
          // A node that has restarted uses the numbers again.
          if (this.#links.get(from) !== link) return
          this.#send(from, Frame.answer, number, (writer) => {
            writer.u8(code)
            if (text !== undefined) writer.text(text)
          })
        },
        from,
      )
  }

  #unlinked(node: string): void {
    const open = this.#links.get(node)
    if (open === undefined) return
    this.#links.delete(node)
    // A link may fail while a message is being routed, when the callers must not write to the store.
    if (open.size > 0) this.#context.clock.endOfTurn(() => open.forEach((answered) => answered(undefined)))
  }
}
