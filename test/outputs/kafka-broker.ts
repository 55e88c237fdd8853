import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { Reader, Writer } from '@platformatic/kafka'
import { onTestFinished } from 'vitest'
import { BatchField } from '../../src/kafka/records/batch-format.ts'
import { decodeBatch } from '../kafka/support/record-batches.ts'

/** Two brokers with the request versions of Kafka 2.4. The second one leads partition 0 of the topic `t`. */
export class MockKafka {
  readonly ports: number[] = []
  readonly records: ReturnType<typeof decodeBatch>['records'][number][] = []
  /** Of each batch. */
  readonly numbers: (readonly [id: number, epoch: number, sequence: number])[] = []
  readonly requests: { readonly broker: number; readonly key: number }[] = []
  readonly down = new Set<number>()
  /** They read requests, and answer none. */
  readonly silent = new Set<number>()
  leaders = [1]
  connections = 0
  throttleMs = 0
  maxRequestBytes = Infinity
  lifetimeMs = 0
  clusterId = 'c'
  producerId = 7n
  producerIdError = 0
  judge: (batch: Buffer, partition: number) => number | 'close' = () => 0

  get to(): string {
    return `kafka://127.0.0.1:${this.ports[0]}/t`
  }

  /** The broker of each Produce request. */
  get produced(): number[] {
    return this.requests.filter(({ key }) => key === 0).map(({ broker }) => broker)
  }

  async start(): Promise<this> {
    for (const broker of [0, 1]) {
      const server = createServer((socket) => this.#serve(broker, socket))
      await once(server.listen(0, '127.0.0.1'), 'listening')
      onTestFinished(() => void server.close())
      this.ports.push((server.address() as AddressInfo).port)
    }
    return this
  }

  #serve(broker: number, socket: Socket): void {
    this.connections++
    let rest = Buffer.alloc(0)
    socket.on('error', () => {})
    socket.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk])
      while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE()) {
        const reader = Reader.from(rest)
        const bytes = reader.readInt32()
        if (bytes > this.maxRequestBytes) return void socket.destroy()
        rest = rest.subarray(4 + bytes)
        const [key, version, id] = [reader.readInt16(), reader.readInt16(), reader.readInt32()]
        reader.readString(false)
        this.requests.push({ broker, key })
        if (this.silent.has(broker)) continue
        const answer = !this.down.has(broker) && this.#answer(key, version, reader, Writer.create().appendInt32(id))
        if (!answer) return void socket.destroy()
        socket.write(answer.prependLength().buffer)
      }
    })
  }

  #answer(key: number, version: number, reader: Reader, out: Writer): Writer | undefined {
    if (key === 0) return this.#produce(reader.skip(15), out)
    if (key === 3) return this.#metadata(out)
    if (key === 17) return out.append(Buffer.alloc(6))
    if (key === 18) return out.appendInt16(0).appendInt32(1).appendInt16(22).appendInt32(2)
    if (key === 22)
      return out.appendInt32(0).appendInt16(this.producerIdError).appendInt64(this.producerId).appendInt16(0)
    return version === 1 ? out.append(Buffer.alloc(8)).appendInt64(BigInt(this.lifetimeMs)) : undefined
  }

  #metadata(out: Writer): Writer {
    out.append(Buffer.alloc(5))
    out.appendArray(this.ports, (_, port, id) =>
      out.appendInt32(id).appendString('127.0.0.1').appendInt32(port).appendString(null),
    )
    out.appendString(this.clusterId).appendInt32(0).appendInt8(2).appendInt16(0).appendString('t').appendBoolean(false)
    out.appendArray(this.leaders, (_, leader, index) => {
      out.appendInt16(leader < 0 ? 5 : 0)
      out.appendInt32(index).appendInt32(leader).appendInt32(0).append(Buffer.alloc(3, 1))
    })
    return out.append(Buffer.alloc(10))
  }

  #produce(reader: Reader, out: Writer): Writer | undefined {
    const count = reader.readInt32()
    out.appendInt32(1).appendString('t', false).appendInt32(count)
    for (let at = 0; at < count; at++) {
      const partition = reader.readInt32()
      const batch = reader.readBytes(false)
      const id = Number(batch.readBigInt64BE(BatchField.producerId))
      this.numbers.push([id, batch.readInt16BE(BatchField.producerEpoch), batch.readInt32BE(BatchField.baseSequence)])
      const error = this.judge(batch, partition) || (partition < this.leaders.length ? 0 : 3)
      if (error === 'close') return undefined
      if (error === 0) this.records.push(...decodeBatch(batch).records)
      out.appendInt32(partition).appendInt16(error).append(Buffer.alloc(24))
    }
    return out.appendInt32(this.throttleMs)
  }
}
