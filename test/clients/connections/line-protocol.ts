import { StreamClient } from '../../../src/broker/stream-client.ts'
import type { Protocol } from '../../../src/node/config/protocols.ts'
import { Message } from '../../../src/base/message/message.ts'
import { MqttError, Reason } from '../../../src/base/message/reason.ts'
import { InputBuffer } from '../../../src/base/util/input-buffer.ts'

/** A minimal protocol. The first line is `USER PASSWORD`, and each further one is `TOPIC PAYLOAD`. Each line gets an answer. */
class LinePeer extends StreamClient {
  readonly keepAliveSeconds = 60
  protected readonly input = new InputBuffer(this.broker.parts.turn.input)

  protected nextFrame(): Buffer | undefined {
    const end = this.input.unread.indexOf('\n')
    if ((end < 0 ? this.unreadBytes : end) > 1000) throw new MqttError(Reason.packetTooLarge, 'line', 'a long line')
    return end < 0 ? undefined : this.input.take(end + 1)
  }

  protected handle(line: Buffer): void {
    const [name = '', text = ''] = line.toString().trimEnd().split(' ')
    const bytes = Buffer.from(text)
    if (this.state === 'opened') return this.logIn({ username: name, password: bytes }, () => this.#send('welcome'))
    const topic = this.broker.parts.topics.named((this.topicPrefix?.text ?? '') + name)
    const message = new Message(topic, 1, false, bytes, 0, bytes.length, undefined, Infinity, this.session)
    this.broker.publishing.publish(this, message, 0)
  }

  receipt(_id: number, _qos: number, reason: number): void {
    this.#send(reason < 0x80 ? 'ok' : 'refused')
  }

  protected failing(error: Error): void {
    this.#send(`error ${'reason' in error ? String(error.reason) : ''}`)
  }

  #send(line: string): void {
    this.output.frame(Buffer.from(`${line}\n`))
  }
}

export const lineProtocol: Protocol = {
  title: 'Line',
  schemes: [['line', 'tcp', 7000]],
  load: () =>
    Promise.resolve((broker) => ({ accept: (stream, listener) => new LinePeer(stream, listener, broker).open() })),
}
