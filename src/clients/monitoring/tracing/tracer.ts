import {
  type Attributes,
  type HrTime,
  ROOT_CONTEXT,
  type Span,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  trace as api,
  TraceFlags,
  type Tracer as SpanFactory,
} from '@opentelemetry/api'
import { millisToHrTime, parseTraceParent, TraceState } from '@opentelemetry/core'
import type { Clock, Random } from '../../../base/host.ts'
import type { Message } from '../../../base/message/message.ts'
import { reasonName } from '../../../base/message/reason.ts'
import { userPropertyOf } from '../../../base/message/user-properties.ts'
import { cutText } from '../../../base/message/own-text.ts'

/** A span that has not ended. */
export type OpenSpan = Span

/** The spans of a message that is traced. */
interface OpenTrace {
  readonly publish: OpenSpan
  route: OpenSpan | undefined
  isRouted: boolean
}

export interface TracerOptions {
  readonly clock: Clock
  readonly random: Random
  readonly spans: SpanFactory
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
  #wallOffsetMs = 0

  constructor(options: TracerOptions) {
    this.#options = options
    this.#untraced = this.#gap()
  }

  /** A client has sent a message. @returns whether it is traced */
  published(message: Message, clientId: string): boolean {
    const parent = traceContextOf(message)
    if (!(parent ? isSampled(parent) : this.#isSampled())) return false
    const publish = this.#begin('publish', SpanKind.SERVER, parent, attributesOf(message, clientId))
    this.#traces.set(message, { publish, route: undefined, isRouted: false })
    return true
  }

  /** The message is accepted and goes to its subscribers now. */
  routing(message: Message): void {
    const trace = this.#traces.get(message)
    if (trace === undefined) return
    trace.route = this.#begin('route', SpanKind.INTERNAL, trace.publish.spanContext(), {})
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
    const parent =
      (trace?.route ?? trace?.publish)?.spanContext() ?? (isRetained ? undefined : sampledContextOf(message))
    return parent && this.#begin('deliver', SpanKind.PRODUCER, parent, attributesOf(message, clientId))
  }

  end(span: OpenSpan, error?: string): void {
    if (error !== undefined) span.setStatus({ code: SpanStatusCode.ERROR, message: error })
    span.end(this.#time())
  }

  #begin(name: string, kind: SpanKind, parent: SpanContext | undefined, attributes: Attributes): OpenSpan {
    const context = parent ? api.setSpanContext(ROOT_CONTEXT, parent) : ROOT_CONTEXT
    return this.#options.spans.startSpan(name, { kind, attributes, startTime: this.#time() }, context)
  }

  /** The SDK would round the start of a span to a millisecond, which is longer than most spans. */
  #time(): HrTime {
    const { clock } = this.#options
    const nowMs = clock.now()
    const offsetMs = clock.wall() - nowMs
    if (Math.abs(offsetMs - this.#wallOffsetMs) > maxClockDriftMs) this.#wallOffsetMs = offsetMs
    return millisToHrTime(nowMs + this.#wallOffsetMs)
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
}

const randomSteps = 0x1_0000_0000
const maxClockDriftMs = 10

/** The error that the reason code of an acknowledgement stands for. */
export function errorOf(reason: number): string | undefined {
  return reason >= 0x80 ? reasonName(reason) : undefined
}

const parentName = Buffer.from('traceparent')
const stateName = Buffer.from('tracestate')

/** The W3C Trace Context in the user properties. Undefined: there is no valid one. */
function traceContextOf({ properties }: Message): SpanContext | undefined {
  const text = userPropertyOf(properties, parentName)
  const parent = text && parseTraceParent(text)
  if (!parent) return undefined
  const state = userPropertyOf(properties, stateName)
  return { ...parent, isRemote: true, ...(state && { traceState: new TraceState(state) }) }
}

function isSampled({ traceFlags }: SpanContext): boolean {
  return (traceFlags & TraceFlags.SAMPLED) !== 0
}

function sampledContextOf(message: Message): SpanContext | undefined {
  const context = traceContextOf(message)
  return context && isSampled(context) ? context : undefined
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
