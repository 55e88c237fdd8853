import { MessageRouter } from '../../src/broker/publish/message-router.ts'
import type { Message } from '../../src/base/message/message.ts'
import { RetainedFeeds } from '../../src/sessions/retained-feeds.ts'
import type { Durability, Lsn, SessionHead, StateSource, Store, StoredCopy } from '../../src/store/port.ts'
import { patch } from './patch.ts'
import { idOf } from './publication.ts'
import type { StoreRecords } from './records.ts'

let isRedelivery = false

// When a shared message is redelivered to another group member, it is recorded for that member long after it was
// acknowledged to the publisher.
patch(
  MessageRouter.prototype,
  'redeliver',
  (redeliver) =>
    function (this: MessageRouter, ...copy) {
      isRedelivery = true
      const moved = redeliver.apply(this, copy)
      isRedelivery = false
      return moved
    },
)

patch(
  MessageRouter.prototype,
  'deliverMoved',
  (deliverMoved) =>
    function (this: MessageRouter, ...copy) {
      isRedelivery = true
      deliverMoved.apply(this, copy)
      isRedelivery = false
    },
)

// So is the copy of a retained message for a new subscription.
patch(
  RetainedFeeds.prototype as unknown as { deliver(...copy: unknown[]): void },
  'deliver',
  (deliver) =>
    function (this: unknown, ...copy) {
      isRedelivery = true
      deliver.apply(this, copy)
      isRedelivery = false
    },
)

/** A store that adds everything it receives to `StoreRecords`. */
export class RecordingStore implements Store {
  readonly #store: Store
  readonly #records: StoreRecords
  readonly #clientIds = new Map<number, string>()
  #recipients: string[] = []

  /** @param clientIds session numbers and client ids of the recovered sessions */
  constructor(store: Store, records: StoreRecords, clientIds: Iterable<readonly [number, string]>) {
    this.#store = store
    this.#records = records
    for (const [number, clientId] of clientIds) this.#clientIds.set(number, clientId)
  }

  get offsetMs(): number {
    return this.#store.offsetMs
  }

  get hasDisk(): boolean {
    return this.#store.hasDisk
  }

  get next(): Lsn {
    return this.#store.next
  }

  get durable(): Lsn {
    return this.#store.durable
  }

  get written(): Lsn {
    return this.#store.written
  }

  get highestDurability(): Store['highestDurability'] {
    return this.#store.highestDurability
  }

  reached(durability: Durability): Lsn {
    return this.#store.reached(durability)
  }

  get full(): boolean {
    return this.#store.full
  }

  get stalled(): boolean {
    return this.#store.stalled
  }

  get behind(): boolean {
    return this.#store.behind
  }

  onProgress(listener: () => void): void {
    this.#store.onProgress(listener)
  }

  whenDurable(lsn: Lsn, then: () => void, durability?: Durability): void {
    this.#store.whenDurable(lsn, then, durability)
  }

  observeDurable(lsn: Lsn, then: () => void): void {
    this.#store.observeDurable(lsn, then)
  }

  requestSync(lsn: Lsn): void {
    this.#store.requestSync(lsn)
  }

  onCommit(listener: () => void): void {
    this.#store.onCommit(listener)
  }

  sync(): Lsn {
    return this.#store.sync()
  }

  peek(lsn: Lsn): Uint8Array | undefined {
    return this.#store.peek(lsn)
  }

  setStateSource(source: StateSource): void {
    this.#store.setStateSource(source)
  }

  table: Store['table'] = (name, codec) => this.#store.table(name, codec)

  atomically: Store['atomically'] = (changes) => this.#store.atomically(changes)

  internalRecipient: Store['internalRecipient'] = (message, session, ...details) => {
    this.#recipients.push(this.#clientIds.get(session) ?? '')
    this.#store.internalRecipient(message, session, ...details)
  }

  newSessionNumber(): number {
    return this.#store.newSessionNumber()
  }

  session(head: SessionHead): Lsn {
    this.#clientIds.set(head.number, head.clientId)
    return this.#note('session', head.number, '', this.#store.session(head))
  }

  ended(session: number): Lsn {
    return this.#note('ended', session, '', this.#store.ended(session))
  }

  subscribed(session: number, filter: string, grant: number): Lsn {
    return this.#note('subscribed', session, filter, this.#store.subscribed(session, filter, grant))
  }

  unsubscribed(session: number, filter: string): Lsn {
    return this.#note('unsubscribed', session, filter, this.#store.unsubscribed(session, filter))
  }

  recipient(
    message: Message,
    session: number,
    seq: number,
    flags: number,
    subscriptionIds: readonly number[] | undefined,
    shared: string | undefined,
  ): void {
    this.#recipients.push(this.#clientIds.get(session) ?? '')
    this.#store.recipient(message, session, seq, flags, subscriptionIds, shared)
  }

  message(message: Message, retains: boolean, publisher: number, packetId: number, durability?: Durability): Lsn {
    return this.#noteMessage(message, this.#store.message(message, retains, publisher, packetId, durability))
  }

  #noteMessage(message: Message, lsn: Lsn): Lsn {
    if (lsn !== 0) this.#records.message(idOf(message.payload()), isRedelivery ? -1 : lsn, this.#recipients)
    this.#recipients = []
    return lsn
  }

  endMessage(message: Message, durability?: Durability): Lsn {
    return this.#noteMessage(message, this.#store.endMessage(message, durability))
  }

  endUnsynced(): void {
    this.#store.endUnsynced()
  }

  retainedChanged(topic: string): void {
    this.#store.retainedChanged(topic)
  }

  pubrel(session: number, packetId: number): Lsn {
    return this.#note('released', session, packetId, this.#store.pubrel(session, packetId))
  }

  pubrec(session: number, seq: number): Lsn {
    return this.#note('received', session, seq, this.#store.pubrec(session, seq))
  }

  settled(session: number, head: number, seq: number, lsn: Lsn): void {
    this.#store.settled(session, head, seq, lsn)
  }

  read(lsn: Lsn, session: number, seq: number): StoredCopy | undefined {
    return this.#store.read(lsn, session, seq)
  }

  fetch(lsn: Lsn, then: (found: boolean) => void): void {
    this.#store.fetch(lsn, then)
  }

  readNow(lsn: Lsn, session: number, seq: number): StoredCopy | undefined {
    return this.#store.readNow(lsn, session, seq)
  }

  writtenMs(lsn: Lsn): number | undefined {
    return this.#store.writtenMs(lsn)
  }

  close(): Promise<void> {
    return this.#store.close()
  }

  #note(what: string, session: number, more: string | number, lsn: Lsn): Lsn {
    this.#records.change(`${what} ${this.#clientIds.get(session)} ${more}`.trimEnd(), lsn)
    return lsn
  }
}
