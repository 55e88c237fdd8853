import { ProtobufSchema } from '../../../payloads/formats/protobuf/schema.ts'
import { FormatError } from '../../../payloads/formats/decoded.ts'
import { cborFormat, type PayloadFormat, protobufFormat, sparkplugFormat } from '../../../payloads/formats/formats.ts'
import { EdgeNodes } from '../../../payloads/formats/sparkplug/edge-nodes.ts'
import { isStateTopic, parseSparkplugTopic } from '../../../payloads/formats/sparkplug/topic.ts'
import { topicMatches } from '../../../base/message/topic.ts'
import { toJson } from '../../../payloads/expressions/json.ts'
import { type Io, note, usageError } from '../io.ts'
import { readFile } from '../read-file.ts'
import type { Receive } from './link.ts'
import type { Printer } from './output.ts'

export interface DecodeFlags {
  readonly decode?: PayloadFormat['name']
  readonly schema?: string
  readonly type?: string
}

const maxBirthBytes = 256 * 2 ** 20

/** For `sub --decode`. It follows the births itself, so it works with any broker. */
export class Decoding {
  readonly #format: PayloadFormat
  readonly #filters: readonly string[]
  readonly #edges = new EdgeNodes({ resize: (_, bytes) => this.#resize(bytes) })
  #birthBytes = 0
  /** Identifies the connection of the last message. */
  #stream: unknown = undefined
  /** Of the last message. */
  #birthNote: string | undefined = undefined

  /** @throws CliError */
  constructor(flags: DecodeFlags, filters: readonly string[]) {
    this.#filters = filters
    this.#format = formatOf(flags)
  }

  /** Births and sequence numbers count also in messages that are not shown. */
  following(receive: Receive): Receive {
    return (name, packet, client) => {
      if (client.stream !== this.#stream)
        for (const edge of this.#edges.all.values())
          this.#edges.endBirths(edge, 'the connection was lost, so a newer birth message may have been missed')
      this.#stream = client.stream
      const topic = this.#format === sparkplugFormat ? parseSparkplugTopic(name) : undefined
      if (topic && packet.retain) this.#edges.miss(topic, 'was retained')
      this.#birthNote = topic && !packet.retain ? this.#edges.follow(topic, packet.payload as Buffer, '') : undefined
      return receive(name, packet, client)
    }
  }

  /** A payload that cannot be decoded is printed as it is, because a queue may have given it to nobody else. */
  printer(print: Printer, io: Io): Printer {
    return (message) => {
      const { topic, payload, packet } = message
      if ((packet.retain && payload.length === 0) || (this.#format === sparkplugFormat && isStateTopic(topic)))
        return print(message)
      try {
        return print({
          ...message,
          payload: Buffer.from(toJson(this.#format.decode(payload, this.#birthNote))),
        })
      } catch (error) {
        if (!(error instanceof FormatError)) throw error
        const advice = this.#birthNote === undefined ? '' : filterAdvice(topic, this.#filters)
        note(io, `${topic}: ${error.message}${advice}`)
        return print(message)
      }
    }
  }

  #resize(bytes: number): boolean {
    if (this.#birthBytes + bytes > maxBirthBytes) return false
    this.#birthBytes += bytes
    return true
  }
}

/** A message outside the filters looks like a lost birth. Empty: they match all that the edge node of the topic sends. */
export function filterAdvice(topic: string, filters: readonly string[]): string {
  const levels = parseSparkplugTopic(topic)?.edge.split('/')
  if (levels === undefined) return ''
  const topicOf = (kind: string): string => levels.with(-2, kind).join('/')
  const sent = ['BIRTH', 'DATA', 'DEATH'].flatMap((kind) => [topicOf(`N${kind}`), `${topicOf(`D${kind}`)}/+`])
  if (sent.every((name) => filters.some((filter) => topicMatches(filter, name)))) return ''
  return `. The likely cause is the filter: aliases need all of ${topicOf('+')}/#, and -T hides topics`
}

function formatOf({ decode, schema, type }: DecodeFlags): PayloadFormat {
  if (decode !== 'protobuf') {
    if ((schema ?? type) !== undefined) throw usageError('--schema and --type need --decode protobuf')
    return decode === 'cbor' ? cborFormat() : sparkplugFormat
  }
  if (schema === undefined || type === undefined)
    throw usageError('--decode protobuf needs --schema FILE and --type NAME')
  try {
    return protobufFormat(new ProtobufSchema(schema, readFile), type)
  } catch (error) {
    throw usageError((error as Error).message)
  }
}
