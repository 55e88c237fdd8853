import type { Broker } from '../../../broker/broker.ts'
import type { MessageStream } from '../../../destinations/stream/stream.ts'
import type { TransactionRef } from '../../../destinations/stream/transactions.ts'
import { servedStream } from '../groups/group-positions.ts'
import type { PendingOffsets } from '../groups/pending-offsets.ts'
import { takesMqttTopics } from '../records/leader.ts'
import { ErrorCode } from '../wire/errors.ts'
import { type Answer, answerWhenDurable, type CallTo, type ParticipantCall, type TransactionName } from './calls.ts'

/** A transaction that has not ended in some streams of this node. */
interface Unfinished {
  readonly name: TransactionName
  readonly aborts: (() => void)[]
  holdsBackDevices: boolean
}

type Ask = (call: CallTo<'check'>, answer: Answer) => void

const reviewMs = 1000

/** Applies the calls of the coordinator to the partitions of this node. */
export class Participants {
  /** The service of the groups sets it. */
  offsets: PendingOffsets | undefined
  readonly #broker: Broker
  readonly #ask: Ask
  #reviewAtMs = 0
  /** The keys of the transactions at the last review. */
  #seen = new Set<string>()

  constructor(broker: Broker, ask: Ask) {
    this.#broker = broker
    this.#ask = ask
  }

  serve(call: ParticipantCall, answer: Answer): void {
    const { type, id, timeoutMs } = call
    const done: string[] = []
    for (const stream of this.#served(call.partitions)) {
      done.push(stream.address)
      if (type !== 'join') {
        stream.transactions.end(refOf(call), type)
        continue
      }
      const refused = stream.transactions.join({ ...refOf(call), id, timeoutMs })
      if (refused === undefined) continue
      const error = refused.refusal === 'ended' ? ErrorCode.invalidTxnState : ErrorCode.concurrentTransactions
      return answer({ error, why: refused.why })
    }
    for (const stream of this.#served(call.offsetPartitions)) {
      done.push(stream.address)
      this.offsets?.end(stream, call, type === 'commit')
      stream.flush()
    }
    answerWhenDurable(this.#broker.parts.store, answer, { error: ErrorCode.none, done })
  }

  /** Aborts the transactions that the coordinator does not know: after an eviction, a restore or a late request. */
  tick(nowMs: number): void {
    if (nowMs < this.#reviewAtMs) return
    this.#reviewAtMs = nowMs + reviewMs
    const unfinished = this.#unfinished()
    for (const [key, { name, aborts, holdsBackDevices }] of unfinished) {
      if (!holdsBackDevices && !this.#seen.has(key)) continue
      this.#ask({ ...name, type: 'check', holdsBackDevices }, ({ error }) => {
        if (error === ErrorCode.invalidTxnState) for (const abort of aborts) abort()
      })
    }
    this.#seen = new Set(unfinished.keys())
  }

  #served(addresses: readonly string[]): MessageStream[] {
    const { destinations, parts } = this.#broker
    if (!parts.cluster.alone && !parts.cluster.ready) return []
    return addresses.flatMap((address) => servedStream(destinations, address) ?? [])
  }

  #unfinished(): Map<string, Unfinished> {
    const all = new Map<string, Unfinished>()
    const add = (stream: MessageStream, name: TransactionName, abort: () => void): Unfinished => {
      const key = `${name.producerId} ${name.number} ${name.owner}`
      const found = all.getOrInsertComputed(key, () => ({ name, aborts: [], holdsBackDevices: false }))
      found.aborts.push(() => this.#mayChange(stream) && abort())
      return found
    }
    for (const { stream } of this.#broker.destinations.hosted.values()) {
      if (!stream) continue
      for (const { owner, id, producer, epoch, number, first } of stream.transactions.open) {
        const name = { owner, id, producerId: Number(producer), epoch, number }
        const found = add(stream, name, () => stream.transactions.end(refOf(name), 'fence'))
        found.holdsBackDevices ||= first !== undefined && takesMqttTopics(stream.host)
      }
      for (const name of this.offsets?.pending(stream) ?? [])
        add(stream, name, () => this.offsets!.end(stream, name, false))
    }
    return all
  }

  /** Also true for a retired part, whose readers must reach its end. */
  #mayChange({ address, host }: MessageStream): boolean {
    const { hosted, directory } = this.#broker.destinations
    return hosted.get(address) === host && host.life.allows('serve') && !directory.isCopied(address)
  }
}

function refOf({ owner, producerId, epoch, number }: TransactionName): TransactionRef {
  return { owner, producer: String(producerId), epoch, number }
}
