import type { Bytes, ByteStream } from '../../../src/base/host.ts'
import type { Connection } from '../../../src/mqtt/connection.ts'
import { MqttError, reasonName } from '../../../src/base/message/reason.ts'
import type { Session } from '../../../src/sessions/session.ts'
import { cut, reference } from '../../mqtt/reference.ts'
import { answersTo } from './answers.ts'
import { Finding } from './finding.ts'

let count = 0

/** A connection of a script: the client's side of the stream, and what it received. */
export class Peer implements ByteStream {
  /** The broker delays clients after failures from the same address, and counts all invalid addresses as one. */
  readonly remote = `10.${(++count >> 16) & 255}.${(count >> 8) & 255}.${count & 255}:50000`
  connection!: Connection<Session>
  /** Whether it acknowledges messages. */
  answers = false
  /** Whether its socket accepts no data. */
  stalled = false
  /** The broker has closed the stream. */
  ended = false
  /** Why the connection ended, as reported to the broker; 'open' until then. */
  fault: Error | undefined | 'open' = 'open'
  /** First byte of the last received packet. */
  lastFirst = 0
  /** Topics of the received messages, after `check`. */
  readonly topics = new Set<string>()
  #destroyed = false
  #left = false
  #paused = false
  #inbox: Bytes[] = []
  #sent: Uint8Array[] = []
  #received: Uint8Array[] = []
  #untaken: (() => void)[] = []
  /** Number of received bytes that `answers` has processed. */
  #seen = 0

  get open(): boolean {
    return !this.ended && !this.#left
  }

  // The stream, as the broker uses it.

  write(bytes: Bytes, written: () => void): void {
    if (this.ended) throw new Finding('write after end', 'the broker wrote to a stream that it had ended')
    this.#received.push(Buffer.from(bytes))
    this.#untaken.push(written)
  }

  pause(paused: boolean): void {
    this.#paused = paused
  }

  end(): void {
    this.ended = true
  }

  destroy(): void {
    this.ended = this.#destroyed = true
  }

  // Actions of the client.

  send(bytes: Uint8Array): void {
    if (!this.open) return
    this.#sent.push(bytes)
    if (this.#paused) this.#inbox.push(bytes)
    else this.connection.data(bytes)
  }

  hangUp(): void {
    if (this.#left) return
    this.#left = true
    this.connection.closed()
  }

  /** Called when the broker process has ended. */
  vanish(): void {
    this.#left = true
    if (this.fault === 'open') this.fault = undefined
  }

  /** Completes pending network operations. @returns whether there were any */
  settle(): boolean {
    let moved = false
    if (!this.stalled || this.#destroyed || this.#left) {
      const taken = this.#untaken
      this.#untaken = []
      for (const written of taken) written()
      moved = taken.length > 0
    }
    if (!this.#paused && this.#inbox.length > 0) {
      moved = true
      const inbox = this.#inbox
      this.#inbox = []
      for (const bytes of inbox)
        if (this.#paused) this.#inbox.push(bytes)
        else this.connection.data(bytes)
    }
    if (this.ended && !this.#left && this.#untaken.length === 0) {
      this.#left = moved = true
      this.connection.closed()
    }
    if (this.answers && this.open && this.#reply()) moved = true
    return moved
  }

  /** Acknowledges messages received since the last call. */
  #reply(): boolean {
    if (this.#seen === this.#received.length || this.connection.state !== 'connected') return false
    const bytes = Buffer.concat(this.#received.slice(this.#seen))
    this.#seen = this.#received.length
    const replies: number[] = []
    for (const { bytes: frame, body } of cut(bytes)) {
      const first = frame[0]!
      const qos = (first >> 1) & 3
      const idAt = first >> 4 === 3 ? body + 2 + frame[body]! * 256 + frame[body + 1]! : body
      const reply =
        first >> 4 === 3 && qos > 0 ? 0x30 + qos * 0x10 : first >> 4 === 5 ? 0x62 : first >> 4 === 6 ? 0x70 : 0
      if (reply > 0) replies.push(reply, 2, frame[idAt]!, frame[idAt + 1]!)
    }
    if (replies.length > 0) this.send(Uint8Array.from(replies))
    return replies.length > 0
  }

  /** Returns all bytes received since the last call; only for connections without `check`. */
  heard(): Buffer {
    const received = this.#received
    this.#received = []
    this.#sent = []
    this.#seen = 0
    return Buffer.concat(received)
  }

  // Checks.

  /** Checks that all packets of the broker are well-formed and answer the packets of the client in order. PINGRESP may be early. */
  check(): void {
    const frames = cut(Buffer.concat(this.#received))
    const { version } = this.connection
    const given: string[] = []
    let over = false
    let hasSent = false
    for (const { bytes, total } of frames) {
      const show = Buffer.from(bytes.subarray(0, 200)).toString('hex')
      if (total !== bytes.length) throw new Finding('half a packet', show)
      if (over) throw new Finding('words after the last one', show)
      const type = bytes[0]! >> 4
      if (!hasSent && type !== 2 && type !== 15) throw new Finding('the first packet', show)
      hasSent = true
      const read = reference(bytes, version)?.packet
      if (read === undefined) throw new Finding('bad packet of the broker', `${version} ${show}`)
      if (read.cmd === 'publish') this.topics.add(read.topic)
      if (read.cmd === 'disconnect') over = true
      else if (read.cmd === 'connack') {
        over = (version === 5 ? read.reasonCode : read.returnCode) !== 0
        if (!over) given.push('greeting')
      } else if (read.cmd === 'auth') given.push('greeting')
      else if (read.cmd === 'suback') given.push(`suback ${read.messageId} of ${read.granted.length}`)
      else if (read.cmd !== 'publish' && read.cmd !== 'pubrel') given.push(`${read.cmd} ${read.messageId ?? ''}`.trim())
    }
    this.#checkAnswers(given)
    this.#checkEnd()
  }

  #checkAnswers(given: readonly string[]): void {
    const due = answersTo(Buffer.concat(this.#sent), this.connection.version)
    const isResponsive = this.fault === 'open' && !this.stalled && !this.#paused && this.connection.unreadBytes === 0
    const [actual, expected] = [apart(given), apart(due)]
    const right =
      actual.others.every((answer, at) => answer === expected.others[at]) &&
      actual.behind.every((others, at) => others <= (expected.behind[at] ?? -1)) &&
      (!isResponsive || given.length === due.length)
    if (!right) throw new Finding('wrong answers', `due: ${due.join(', ')}; given: ${given.join(', ')}`)
  }

  #checkEnd(): void {
    const { fault } = this
    if (fault === 'open') {
      if (this.ended) throw new Finding('end without a reason', 'the stream is closed, and the connection is not')
      return
    }
    if (fault instanceof MqttError) {
      if (!/^MQTT-\d/.test(fault.clause) || reasonName(fault.reason).startsWith('0x'))
        throw new Finding('no clause', `${fault.clause}, ${fault.reason}: ${fault.message}`)
      return
    }
    if (fault === undefined || orderly.test(fault.message)) return
    throw new Finding('no reason', fault.message, { cause: fault })
  }
}

/** Separates PINGRESPs from the other answers, with their positions: a PINGRESP may overtake answers that wait for the disk. */
function apart(answers: readonly string[]): { others: string[]; behind: number[] } {
  const others: string[] = []
  const behind: number[] = []
  for (const answer of answers)
    if (answer === 'pingresp') behind.push(others.length)
    else others.push(answer)
  return { others, behind }
}

// Reasons for the end of a connection that are not protocol errors.
const orderly =
  /^(sent away: \w+|the client left(: \w+| before CONNACK)|the client closed without DISCONNECT|\w+ is larger than the client accepts)$/
