import { unrolled } from '../../sessions/slots.ts'
import { type Durability, lowerDurability, type Lsn, type Store } from '../../store/port.ts'
import type { RemoteAckCounter, RemoteAckListener } from '../../coordination/port/cluster-port.ts'
import type { Client } from './client.ts'
import { assert } from '../../base/message/reason.ts'
import { outageError } from '../../store/replica-outage.ts'

/** A client, or the connection of a bridge. A bridge has no `fail`, and waits for the end of an outage of the replica. */
export type AckRecipient = Pick<Client, 'state' | 'heldAcks' | 'heldSyncs'> & Partial<Pick<Client, 'fail'>>

/** Sends an acknowledgement. One shared function for each kind, so that a held acknowledgement needs no closure. */
export interface AckSender<To = AckRecipient> {
  (client: To, packetId: number, reason: number): void
  /** Called instead when the disk has no space for the message. Without it the acknowledgement waits for space. */
  readonly refuse?: (client: To, packetId: number) => void
  /** No request of the client depends on it, so it may wait for the end of an outage of the replica. */
  readonly mayWait?: boolean
}

/** What to call for a held acknowledgement. Undefined: it goes on waiting. */
type AnswerChoice = (client: AckRecipient, send: AckSender, flags: number, lsn: Lsn) => AckSender | undefined

/**
 * Holds acknowledgements until the records that they depend on are on disk, and sends them in order [MQTT-4.3.2-4].
 *
 *   sendWhenDurable(lsn) ──▶ on disk, and no earlier one held ──▶ sent at once
 *                        └─▶ held ── the store has passed lsn ──▶ sent in order
 *
 * There are three kinds of queues:
 *
 *   #lower     one for all clients: waits for the store's lower durability
 *   #highest   one for all clients: waits for the highest one. Later acknowledgements to the same client follow here, to keep their order
 *   #queues    one for each client with an acknowledgement that waits for other nodes, so that other clients do not wait
 *
 * Invariant: a client's held acknowledgements are, from oldest to newest, in `#lower`, in `#highest`, and in its own queue. A new one
 * never enters an earlier queue than the one before it, and none is sent while the client has one in an earlier queue.
 *
 *   client.heldAcks  = those in #lower + those in #highest + those in its own queue
 *   client.heldSyncs = those in #highest
 *
 * When the disk has no space, a waiting message is refused. It is recorded already, and will be delivered.
 * When the replica is not reachable, a waiting client is disconnected, because neither a confirmation nor a refusal would be true.
 */
export class AckGate {
  readonly #store: Store
  /** The durability that all acknowledgements wait for, except those of messages. */
  readonly #changeDurability: Durability
  readonly #lower = new AckRingBuffer()
  readonly #highest = new AckRingBuffer()
  readonly #queues = new Map<AckRecipient, AckQueue>()
  /** The members of `#queues` whose first acknowledgement waits for the store. */
  #blocked: AckQueue[] = []

  /** @param changeDurability as in the store */
  constructor(store: Store, changeDurability: Durability = store.highestDurability) {
    this.#store = store
    this.#changeDurability = changeDurability
    store.onProgress(() => {
      // In this order, because a client's acknowledgements in `#lower` are its oldest.
      this.#lower.release(store)
      this.#highest.release(store)
      if (store.stalled && this.#lower.length + this.#highest.length > 0) this.#answerEarly(answerOnFullDisk)
      if (this.#blocked.length > 0) this.#unblock()
    })
    store.replica?.onOutage(() => this.#disconnectWaiting())
  }

  /** Calls `then` once a change is stored as safely as for the acknowledgement of a client. */
  whenDurable(lsn: Lsn, then: () => void): void {
    this.#store.whenDurable(lsn, then, this.#changeDurability)
  }

  /** Acknowledgements that wait. */
  get held(): number {
    let held = this.#lower.length + this.#highest.length
    for (const queue of this.#queues.values()) held += queue.length
    return held
  }

  /** True: an acknowledgement that depends on `lsn` can be sent now. Not while an earlier one to the same client waits. */
  open(client: AckRecipient, lsn: Lsn, durability = this.#changeDurability): boolean {
    if (client.heldAcks !== 0) return false
    return lsn === 0 || lsn < acknowledgedTo(this.#store, durability)
  }

  /** `sendWhenDurable` for a packet other than the acknowledgement of a message, which may also wait for other nodes. */
  sendWhenConfirmed<To extends AckRecipient>(
    client: To,
    lsn: Lsn,
    wait: RemoteAckCounter | undefined,
    send: (client: To) => void,
  ): void {
    this.sendWhenDurable(client, lsn, send, 0, 0, this.#changeDurability, wait)
  }

  /**
   * Sends an acknowledgement once `lsn` is on disk, `wait` is over and all earlier ones to this client are sent: at once if
   * possible.
   */
  sendWhenDurable<To extends AckRecipient>(
    client: To,
    lsn: Lsn,
    sender: AckSender<To>,
    packetId = 0,
    reason = 0,
    durability = this.#changeDurability,
    wait?: RemoteAckCounter,
  ): void {
    if (wait === undefined && this.open(client, lsn, durability)) return sender(client, packetId, reason)
    assert(packetId >>> 16 === 0 && reason >>> 8 === 0, 'a held acknowledgement has 16 bits of id and 8 of reason')
    // The queues keep each sender together with its recipient.
    const send = sender as AckSender
    // The last node may have confirmed since the caller looked.
    if (wait?.over) return this.sendWhenDurable(client, Math.max(lsn, wait.lsn), send, packetId, reason, durability)
    const heldBefore = client.heldAcks++
    const waits = lsn > 0 && lsn >= acknowledgedTo(this.#store, durability) ? needsDisk : 0
    if (wait !== undefined || this.#queues.size > 0) {
      const queue = this.#queueFor(client, wait)
      if (queue !== undefined) return queue.add({ lsn, send, packetId, reason, durability, wait, next: undefined })
    }
    const isHighest = durability === this.#store.highestDurability
    const hasEarlierInHighest = client.heldSyncs > 0
    if (isHighest || hasEarlierInHighest) {
      // The client has no queue of its own here, so what is not in `#highest` is in `#lower`.
      const hasEarlierInLower = heldBefore > client.heldSyncs
      // Its own lsn may not keep it behind those: a message without subscribers has no record to sync.
      const requiredLsn = hasEarlierInLower ? Math.max(lsn, this.#lower.last) : lsn
      const level = isHighest && waits !== 0 ? needsHighest : 0
      client.heldSyncs++
      this.#highest.add(requiredLsn, client, send, packetId, reason | inHighest | level | waits)
      if (level !== 0) this.#store.requestSync(this.#highest.last)
    } else this.#lower.add(lsn, client, send, packetId, reason | waits)
  }

  /** Disconnects the clients whose requests wait for the replica, and answers the others that were queued behind them. */
  #disconnectWaiting(): void {
    const delayed = new Set<AckRecipient>()
    const unanswered = new Set<AckRecipient>()
    const visit = (client: AckRecipient, send: AckSender, needsReplica: boolean): void => {
      if (needsReplica) delayed.add(client)
      if (delayed.has(client) && send.mayWait !== true) unanswered.add(client)
    }
    this.#highest.forEach(visit)
    for (const queue of this.#queues.values()) queue.forEach(visit)
    for (const client of unanswered) client.fail?.(outageError(client.state === 'connected'))
    const localLsn = this.#store.reached(lowerDurability(this.#store))
    this.#answerEarly((client, send, flags, lsn) => {
      const isReady = (flags & needsHighest) === 0 && lsn < localLsn
      return isReady || client.state === 'closed' ? send : undefined
    })
    this.#unblock()
  }

  /** Answers acknowledgements in the shared queues before their turn, in order for each client. */
  #answerEarly(choose: AnswerChoice): void {
    const waiting = new Set<AckRecipient>()
    const answers: (() => void)[] = []
    this.#lower.remove(choose, waiting, answers)
    this.#highest.remove(choose, waiting, answers)
    // An answer may close a connection, which adds records and acknowledgements.
    for (const answer of answers) answer()
  }

  #queueFor(client: AckRecipient, wait: RemoteAckCounter | undefined): AckQueue | undefined {
    const known = this.#queues.get(client)
    if (known !== undefined || wait === undefined) return known
    const queue = new AckQueue(client, this.#store, (left) => {
      if (left.length > 0) this.#blocked.push(left)
      else this.#queues.delete(client)
    })
    this.#queues.set(client, queue)
    return queue
  }

  #unblock(): void {
    const blocked = this.#blocked
    this.#blocked = []
    for (const queue of blocked) queue.release()
  }
}

const answerOnFullDisk: AnswerChoice = (_client, send, flags) => ((flags & needsDisk) !== 0 ? send.refuse : send)

/** @param needsReplica it waits for a record to get the highest durability */
type AckVisitor = (client: AckRecipient, send: AckSender, needsReplica: boolean) => void

/** Records before the result may be acknowledged. With `memory`, what is recorded nevertheless gets the lower durability. */
function acknowledgedTo(store: Store, durability: Durability): Lsn {
  return durability === store.highestDurability ? store.durable : store.reached(lowerDurability(store))
}

/** An acknowledgement in the queue of its client. */
interface HeldAck {
  readonly lsn: Lsn
  readonly send: AckSender
  readonly packetId: number
  readonly reason: number
  readonly durability: Durability
  readonly wait: RemoteAckCounter | undefined
  next: HeldAck | undefined
}

/** Acknowledgements to one client, from the first that waits for other nodes. */
class AckQueue implements RemoteAckListener {
  length = 0
  #head: HeldAck | undefined = undefined
  #tail: HeldAck | undefined = undefined
  readonly #client: AckRecipient
  readonly #store: Store
  readonly #stopped: (queue: AckQueue) => void

  /** @param stopped called when the queue is empty or its first acknowledgement waits for the store */
  constructor(client: AckRecipient, store: Store, stopped: (queue: AckQueue) => void) {
    this.#client = client
    this.#store = store
    this.#stopped = stopped
  }

  add(held: HeldAck): void {
    this.length++
    if (held.wait) held.wait.waiter = this
    if (this.#tail) this.#tail.next = held
    else this.#head = held
    this.#tail = held
  }

  forEach(visit: AckVisitor): void {
    for (let held = this.#head; held !== undefined; held = held.next)
      visit(this.#client, held.send, held.durability === this.#store.highestDurability && !this.#kept(held))
  }

  over(wait: RemoteAckCounter): void {
    if (this.#head?.wait === wait) this.release()
  }

  release(): void {
    const client = this.#client
    for (let held = this.#head; held !== undefined; held = this.#head) {
      if (held.wait?.over === false) return
      assert(client.heldAcks >= this.length, 'each held acknowledgement is counted')
      const hasEarlierInSharedQueues = client.heldAcks > this.length
      if (hasEarlierInSharedQueues) return this.#stopped(this)
      const answer = this.#kept(held) ? held.send : this.#store.stalled ? held.send.refuse : undefined
      if (answer === undefined) {
        if (held.durability === this.#store.highestDurability) this.#store.requestSync(requiredLsnOf(held))
        return this.#stopped(this)
      }
      this.#head = held.next
      if (held.next === undefined) this.#tail = undefined
      // Otherwise one that has reached V8's old generation would keep all later ones alive until the next major collection.
      held.next = undefined
      this.length--
      client.heldAcks--
      if (client.state !== 'closed') answer(client, held.packetId, held.reason)
    }
    this.#stopped(this)
  }

  #kept(held: HeldAck): boolean {
    const requiredLsn = requiredLsnOf(held)
    return requiredLsn === 0 || requiredLsn < acknowledgedTo(this.#store, held.durability)
  }
}

function requiredLsnOf({ lsn, wait }: HeldAck): Lsn {
  return wait === undefined ? lsn : Math.max(lsn, wait.lsn)
}

// Flags above the reason code, which is one byte.
const inHighest = 0x100
const needsHighest = 0x200
const needsDisk = 0x400

/**
 * A ring buffer of acknowledgements in order of their lsn. Parallel arrays: an acknowledgement that waits is no object.
 *
 *   #lsns     12   12   15        never decreases
 *   #codes    flags and reason code << 16 | packet id
 *   #clients  c1   c2   c1
 *   #sends    puback …
 */
class AckRingBuffer {
  #lsns = new Float64Array(1024)
  #codes = new Uint32Array(1024)
  #clients: (AckRecipient | undefined)[] = new Array<undefined>(1024).fill(undefined)
  #sends: (AckSender | undefined)[] = new Array<undefined>(1024).fill(undefined)
  #first = 0
  length = 0
  /** The highest lsn so far. */
  last: Lsn = 0

  add(lsn: Lsn, client: AckRecipient, send: AckSender, packetId: number, flags: number): void {
    if (this.length === this.#lsns.length) this.#grow()
    const slot = (this.#first + this.length++) & (this.#lsns.length - 1)
    if (lsn > this.last) this.last = lsn
    this.#lsns[slot] = this.last
    this.#codes[slot] = (flags << 16) | packetId
    this.#clients[slot] = client
    this.#sends[slot] = send
  }

  release(store: Store): void {
    const { durable } = store
    const lower = store.reached(lowerDurability(store))
    while (this.length > 0) {
      const slot = this.#first
      const code = this.#codes[slot]!
      const flags = code >>> 16
      if (this.#lsns[slot]! >= ((flags & needsHighest) !== 0 ? durable : lower)) return
      const client = this.#clients[slot]!
      const send = this.#sends[slot]!
      this.#clients[slot] = this.#sends[slot] = undefined
      this.#first = (slot + 1) & (this.#lsns.length - 1)
      this.length--
      client.heldAcks--
      if ((flags & inHighest) !== 0) client.heldSyncs--
      if (client.state !== 'closed') send(client, code & 0xffff, flags & 0xff)
    }
  }

  forEach(visit: AckVisitor): void {
    for (let at = 0; at < this.length; at++) {
      const slot = (this.#first + at) & (this.#lsns.length - 1)
      visit(this.#clients[slot]!, this.#sends[slot]!, ((this.#codes[slot]! >>> 16) & needsHighest) !== 0)
    }
  }

  /**
   * Removes the acknowledgements for which `choose` has an answer.
   * @param waiting clients with an acknowledgement that must wait: their later ones wait as well
   */
  remove(choose: AnswerChoice, waiting: Set<AckRecipient>, answers: (() => void)[]): void {
    const mask = this.#lsns.length - 1
    const length = this.length
    this.length = 0
    for (let at = 0; at < length; at++) {
      const from = (this.#first + at) & mask
      const code = this.#codes[from]!
      const client = this.#clients[from]!
      const send = this.#sends[from]!
      const answer = choose(client, send, code >>> 16, this.#lsns[from]!)
      this.#clients[from] = this.#sends[from] = undefined
      if (answer === undefined || waiting.has(client)) {
        waiting.add(client)
        const to = (this.#first + this.length++) & mask
        this.#lsns[to] = this.#lsns[from]!
        this.#codes[to] = code
        this.#clients[to] = client
        this.#sends[to] = send
        continue
      }
      client.heldAcks--
      if (((code >>> 16) & inHighest) !== 0) client.heldSyncs--
      answers.push(() => {
        if (client.state !== 'closed') answer(client, code & 0xffff, (code >>> 16) & 0xff)
      })
    }
  }

  #grow(): void {
    const from = this.#first
    const size = this.#lsns.length * 2
    const lsns = new Float64Array(size)
    lsns.set(this.#lsns.subarray(from))
    lsns.set(this.#lsns.subarray(0, from), this.#lsns.length - from)
    const codes = new Uint32Array(size)
    codes.set(this.#codes.subarray(from))
    codes.set(this.#codes.subarray(0, from), this.#codes.length - from)
    this.#clients = unrolled(this.#clients, from, size)
    this.#sends = unrolled(this.#sends, from, size)
    this.#lsns = lsns
    this.#codes = codes
    this.#first = 0
  }
}
