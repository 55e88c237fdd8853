import type { Clock, Random } from '../../../base/host.ts'
import type { Message } from '../../../base/message/message.ts'
import { reasonName } from '../../../base/message/reason.ts'
import { type Attributes, type Span, SpanKind, type SpanExporter } from './exporter.ts'
import { traceContextOf } from './trace-context.ts'
import { cutText } from '../../../base/message/own-text.ts'

type Parent = Pick<Span, 'traceId' | 'spanId' | 'state'>

/** A span that has not ended. */
export type OpenSpan = Omit<Span, 'endMs' | 'error'>

/** The spans of a message that is traced. */
interface OpenTrace {
  readonly publish: OpenSpan
  route: OpenSpan | undefined
  isRouted: boolean
}

export interface TracerOptions {
  readonly clock: Clock
  readonly random: Random
  readonly exporter: Pick<SpanExporter, 'add'>
  /** Share of the messages without trace context that are traced, 0 to 1. */
  readonly sampleRatio: number
}

/**
 * Creates the spans of messages.
 *
 *   publisher's span (`traceparent`) ─▶ publish ─▶ route ─▶ deliver, for each subscriber that gets the message from memory
 *                                  └──▶ deliver, when the message comes from disk or from another node
 */
export class Tracer {
  readonly #options: TracerOptions
  readonly #traces = new WeakMap<Message, OpenTrace>()
  /** Messages without trace context before the next one that is traced. */
  #untraced: number

  constructor(options: TracerOptions) {
    this.#options = options
    this.#untraced = this.#gap()
  }

  /** A client has sent a message. @returns whether it is traced */
  published(message: Message, clientId: string): boolean {
    const parent = traceContextOf(message.properties)
    if (!(parent?.isSampled ?? this.#isSampled())) return false
    const publish = this.#begin('publish', SpanKind.server, parent, attributesOf(message, clientId))
    this.#traces.set(message, { publish, route: undefined, isRouted: false })
    return true
  }

  /** The message is accepted and goes to its subscribers now. */
  routing(message: Message): void {
    const trace = this.#traces.get(message)
    if (trace === undefined) return
    trace.route = this.#begin('route', SpanKind.internal, trace.publish, {})
    // If a hook has delayed the message, nobody calls `routed`. This runs when the message has been routed.
    void Promise.resolve().then(() => this.routed(message))
  }

  /** All subscribers have the message, or it is in their queues. */
  routed(message: Message): void {
    const trace = this.#traces.get(message)
    if (trace?.route === undefined || trace.isRouted) return
    trace.isRouted = true
    this.end(trace.route)
  }

  /** The publisher has got its answer. @param error why the message was not accepted */
  answered(message: Message, error: string | undefined): void {
    const trace = this.#traces.get(message)
    if (trace === undefined) return
    this.routed(message)
    this.end(trace.publish, error)
  }

  /** A message goes to a subscriber. @returns undefined when it is not traced */
  sent(message: Message, clientId: string, isRetained: boolean): OpenSpan | undefined {
    const trace = this.#traces.get(message)
    const parent = trace?.route ?? trace?.publish ?? (isRetained ? undefined : sampledContextOf(message))
    return parent && this.#begin('deliver', SpanKind.producer, parent, attributesOf(message, clientId))
  }

  end(span: OpenSpan, error?: string): void {
    const { clock, exporter } = this.#options
    exporter.add({ ...span, endMs: clock.now(), error })
  }

  #begin(name: string, kind: SpanKind, parent: Parent | undefined, attributes: Attributes): OpenSpan {
    const { clock } = this.#options
    const { traceId = this.#id(16), spanId: parentId, state } = parent ?? {}
    return { traceId, spanId: this.#id(8), parentId, state, name, kind, startMs: clock.now(), attributes }
  }

  #isSampled(): boolean {
    if (this.#untraced-- > 0) return false
    this.#untraced = this.#gap()
    return true
  }

  /** A random distance between two sampled messages. One random number for each message would cost more. */
  #gap(): number {
    const { random, sampleRatio } = this.#options
    if (sampleRatio === 0) return Infinity
    const uniform = (random.below(randomSteps) + 0.5) / randomSteps
    return Math.floor(Math.log(uniform) / Math.log(1 - sampleRatio))
  }

  #id(bytes: number): string {
    return Buffer.from(this.#options.random.bytes(bytes)).toString('hex')
  }
}

const randomSteps = 0x1_0000_0000

/** The error that the reason code of an acknowledgement stands for. */
export function errorOf(reason: number): string | undefined {
  return reason >= 0x80 ? reasonName(reason) : undefined
}

function sampledContextOf({ properties }: Message): Parent | undefined {
  const context = traceContextOf(properties)
  return context?.isSampled ? context : undefined
}

/** Thousands of spans may wait for the collector. */
const maxTopicLength = 1024

function attributesOf({ topic, qos, payloadLength }: Message, clientId: string): Attributes {
  return {
    'messaging.system': 'mqtt',
    'messaging.destination.name': cutText(topic.shown, maxTopicLength),
    'messaging.client.id': clientId,
    'messaging.message.body.size': payloadLength,
    'mqtt.qos': qos,
  }
}
