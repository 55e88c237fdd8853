import { type Channel, ChannelKind, type OpenChannel } from '../../cluster-port/channel.ts'
import type { Clock } from '../../host.ts'
import { CorruptRecordError, type RecordReader } from '../../store/records/codec.ts'
import type { Quota } from '../../store/quotas.ts'
import { type OffsetCall, type OffsetResult, type StoredOffsets, tryAgain } from './stored-offsets.ts'

const answerMs = 4000
const callSize = 1000

/** As JSON. */
interface Frame {
  readonly id: number
  readonly call?: OffsetCall
  readonly result?: OffsetResult
}

interface OpenCall {
  readonly node: string
  readonly dueMs: number
  readonly answer: (result: OffsetResult) => void
}

/** Calls the `StoredOffsets` of any node. Calls to one node keep their order, and each is answered once. */
export class OffsetCalls {
  readonly channel: Channel
  readonly #offsets: StoredOffsets
  readonly #clock: Clock
  readonly #quota: Quota
  readonly #open = new Map<number, OpenCall>()
  /** Stands for the current link to a node. After a restart, that node uses the same ids for other calls. */
  readonly #links = new Map<string, object>()
  #ids = 0

  constructor(open: OpenChannel, offsets: StoredOffsets, clock: Clock, quota: Quota) {
    this.#offsets = offsets
    this.#clock = clock
    this.#quota = quota
    this.channel = open(ChannelKind.kafkaGroups, {
      frame: (from, reader) => this.#receive(from, readFrame(reader)),
      linked: (node) => this.#links.set(node, {}),
      unlinked: (node) => {
        this.#links.delete(node)
        this.#fail((call) => call.node === node)
      },
    })
  }

  call(node: string | undefined, owner: string, call: OffsetCall, then: (result: OffsetResult) => void): void {
    const bytes = callSize + (call.type === 'commit' ? 2 * call.metadata.length : 0)
    if (node === undefined || this.#quota.refuse(owner, bytes)) return then(tryAgain)
    this.#quota.take(owner, bytes)
    const id = ++this.#ids
    const answer = (result: OffsetResult): void => {
      if (!this.#open.delete(id)) return
      this.#quota.release(owner, bytes)
      then(result)
    }
    this.#open.set(id, { node, dueMs: this.#clock.now() + answerMs, answer })
    if (node === this.channel.self) this.#offsets.serve(node, call, answer)
    else if (!this.#send(node, { id, call })) answer(tryAgain)
  }

  tick(nowMs: number): void {
    this.#fail(({ dueMs }) => dueMs <= nowMs)
  }

  #fail(test: (call: OpenCall) => boolean): void {
    for (const { answer } of [...this.#open.values()].filter(test)) answer(tryAgain)
  }

  #receive(from: string, { id, call, result }: Frame): void {
    if (call) return this.#serve(from, id, call)
    const open = this.#open.get(id)
    if (result && open?.node === from) open.answer(result)
  }

  #serve(from: string, id: number, call: OffsetCall): void {
    const link = this.#links.get(from)
    this.#offsets.serve(from, call, (result) => {
      if (link !== this.#links.get(from)) return
      this.#send(from, { id, result })
    })
  }

  #send(node: string, frame: Frame): boolean {
    return this.channel.send(node, (writer) => writer.text(JSON.stringify(frame)))
  }
}

function readFrame(reader: RecordReader): Frame {
  try {
    return JSON.parse(reader.text()) as Frame
  } catch {
    throw new CorruptRecordError('a frame about committed offsets is not JSON')
  }
}
