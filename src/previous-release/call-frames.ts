import { type Channel, ChannelKind, type ChannelListener, type OpenChannel } from '../cluster-port/channel.ts'
import { CallFrame, readerOf, readJson } from '../cluster-port/node-calls.ts'
import type { ClusterModule, NodeId, Peers } from '../cluster/transport/peers.ts'
import type { FrameType } from '../cluster/transport/wire.ts'
import type { RecordReader, RecordWriter } from '../store/records/codec.ts'
import { runsPreviousRelease } from './links.ts'

// Release 0.4.0 has frames of its own for two features that now use `NodeCalls`:
//
//   admin API       frame type 0x60 (call) or 0x61 (answer) · number (varint) · JSON (text)
//   Kafka offsets   channel `kafkaGroups` · JSON (text) of { id, call } or { id, result }

const adminFamily = 0x60

/** A call or answer of `NodeCalls.callJson`. */
interface JsonFrame {
  readonly isCall: boolean
  readonly number: number
  readonly json: string
}

interface OffsetFrame {
  readonly id: number
  readonly call?: object
  readonly result?: object
}

/** Translates the frames of these features on the links to nodes of 0.4.0. */
export class PreviousCallFrames implements ClusterModule {
  readonly family = adminFamily
  readonly #peers: Peers
  readonly #open: OpenChannel
  #adminListener: ChannelListener | undefined = undefined

  constructor(peers: Peers, open: OpenChannel) {
    this.#peers = peers
    this.#open = open
  }

  /** Replaces the function that was given to the constructor. */
  readonly open: OpenChannel = (kind, listener) => {
    if (kind === ChannelKind.adminRequests) return this.#openAdmin(kind, listener)
    return kind === ChannelKind.kafkaGroups ? this.#openOffsets(kind, listener) : this.#open(kind, listener)
  }

  frame(from: NodeId, type: number, reader: RecordReader): void {
    if (type > adminFamily + 1) return
    const frame = { isCall: type === adminFamily, number: reader.varint(), json: reader.text() }
    this.#adminListener?.frame(from, toCurrent(frame))
  }

  readonly #openAdmin: OpenChannel = (kind, listener) => {
    this.#adminListener = listener
    const channel = this.#open(kind, listener)
    return {
      ...channel,
      send: (node, write) => {
        if (!runsPreviousRelease(channel, node)) return channel.send(node, write)
        const { isCall, number, json } = fromCurrent(write)
        const writer = this.#peers.begin(node, (isCall ? adminFamily : adminFamily + 1) as FrameType)
        if (writer === undefined) return false
        writer.varint(number)
        writer.text(json)
        this.#peers.end()
        return true
      },
    }
  }

  readonly #openOffsets: OpenChannel = (kind, listener) => {
    const channel: Channel = this.#open(kind, {
      ...listener,
      frame: (from, reader) => {
        if (!runsPreviousRelease(channel, from)) return listener.frame(from, reader)
        const { id, call, result } = readJson(reader) as OffsetFrame
        const json = JSON.stringify(call ?? result ?? null)
        listener.frame(from, toCurrent({ isCall: call !== undefined, number: id, json }))
      },
    })
    return {
      ...channel,
      send: (node, write) => {
        if (!runsPreviousRelease(channel, node)) return channel.send(node, write)
        const { isCall, number, json } = fromCurrent(write)
        return channel.send(node, (writer) => writer.text(`{"id":${number},"${isCall ? 'call' : 'result'}":${json}}`))
      },
    }
  }
}

function fromCurrent(write: (writer: RecordWriter) => void): JsonFrame {
  const reader = readerOf(write)
  const isCall = reader.u8() === CallFrame.call
  const number = reader.varint()
  // The code of an answer in JSON is always 0.
  if (!isCall) reader.u8()
  return { isCall, number, json: reader.text() }
}

function toCurrent({ isCall, number, json }: JsonFrame): RecordReader {
  return readerOf((writer) => {
    writer.u8(isCall ? CallFrame.call : CallFrame.answer)
    writer.varint(number)
    if (!isCall) writer.u8(0)
    writer.text(json)
  })
}
