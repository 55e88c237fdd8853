import type { BrokerServices } from '../../clients/broker-services.ts'
import { lacksDefinitions } from '../../payloads/formats/sparkplug/birth.ts'
import { dataTypes } from '../../payloads/formats/sparkplug/schema.ts'
import { commandTopic } from '../../payloads/formats/sparkplug/topic.ts'
import { Wire } from '../../payloads/formats/protobuf/wire.ts'
import { Message } from '../../base/message/message.ts'
import { RecordWriter } from '../../store/records/codec.ts'
import { fnv } from '../../base/util/hash.ts'

/** Births can be large, and a new one may not help. */
const pauseMs = 30_000
const maxEdges = 100_000

/** Sends the command Node Control/Rebirth to edge nodes whose data cannot be named. */
export class RebirthRequests {
  readonly #parts: BrokerServices
  readonly #publish: (command: Message) => void
  /** The time of the last request, the oldest first. The key is the hash of the edge node's name, which can be long. */
  readonly #sentMs = new Map<number, number>()

  constructor(parts: BrokerServices, publish: (command: Message) => void) {
    this.#parts = parts
    this.#publish = publish
  }

  /** Takes a new NDATA or DDATA. @param edge `SparkplugTopic.edge` @param birthNote its `Origin.sparkplug.birth` */
  check(data: Message, edge: string, birthNote: string): void {
    const { formats, topics, clock } = this.#parts
    if (formats.ruleOf(data.topic.name)?.requestsRebirth !== true) return
    const [key, nowMs] = [fnv(edge), clock.now()]
    if (nowMs < (this.#sentMs.get(key) ?? -Infinity) + pauseMs || !lacksDefinitions(data.payload(), birthNote)) return
    for (const [other, sentMs] of this.#sentMs) {
      if (nowMs < sentMs + pauseMs && this.#sentMs.size < maxEdges) break
      this.#sentMs.delete(other)
    }
    this.#sentMs.set(key, nowMs)
    // Sparkplug 3.0 demands QoS 0 and no retain flag [tck-id-payloads-ncmd-qos, tck-id-payloads-ncmd-retain].
    this.#publish(new Message(topics.named(commandTopic(edge)), 0, false, rebirthPayload(Math.floor(clock.wall()))))
  }
}

/** It has a timestamp, and no `seq` [tck-id-payloads-ncmd-timestamp, tck-id-payloads-ncmd-seq]. */
function rebirthPayload(timeMs: number): Uint8Array {
  const metric = encode([
    [1, Buffer.from('Node Control/Rebirth')],
    [3, timeMs],
    [4, dataTypes.indexOf('Boolean')],
    // The field boolean_value.
    [14, 1],
  ])
  return encode([
    [1, timeMs],
    [2, metric],
  ])
}

function encode(fields: readonly (readonly [number: number, value: number | Uint8Array])[]): Uint8Array {
  const writer = new RecordWriter(64)
  for (const [number, value] of fields) {
    const isNumber = typeof value === 'number'
    writer.varint((number << 3) | (isNumber ? Wire.varint : Wire.block))
    writer.varint(isNumber ? value : value.length)
    if (!isNumber) writer.bytes(value, 0, value.length)
  }
  return writer.view()
}
