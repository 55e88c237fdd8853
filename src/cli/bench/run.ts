import { Bench, type BenchHost, type BenchOutcome, round } from './bench.ts'
import type { BenchClient, ClientRole } from './client.ts'
import { FrameBatch, subscribeFrame } from './frames.ts'
import { Histogram } from './histogram.ts'
import { Pacer, Pump } from './load.ts'
import { deliveriesOf, filterOf, type BenchPublishOptions, topicOf } from './options.ts'
import { Inspector } from './payload-checker.ts'
import { BenchSender } from './sender.ts'
import type { Ending } from './watch.ts'

const batchBytes = 65_536

type Figures = BenchOutcome['figures']

/** One load: the warm-up, or the measurement. */
interface Phase {
  readonly ending: Ending
  /** Of all publishers. */
  readonly messages: number
  readonly seconds: number
  /** CPU time of this process as a share of the elapsed time. */
  readonly cpuShare: number
}

/** Publishes to its own subscribers, online or offline, and counts the deliveries of each message. */
export class PublishRun {
  readonly #options: BenchPublishOptions
  readonly #bench: Bench
  /** Only at a constant rate. */
  readonly #latency: { readonly delivery: Histogram; readonly ack: Histogram } | undefined
  /** How many sessions get each message. */
  readonly #copies: number
  /** How many of them receive it during the run. */
  readonly #deliveries: number

  constructor(options: BenchPublishOptions, host: BenchHost) {
    this.#options = options
    this.#bench = new Bench(options, host, options.timeout)
    this.#latency = options.rate === undefined ? undefined : { delivery: new Histogram(), ack: new Histogram() }
    this.#copies = deliveriesOf(options.mode, options.subscribers, options.publishers)
    this.#deliveries = options.offline ? 0 : this.#copies
  }

  async run(): Promise<BenchOutcome> {
    const { publishers, subscribers, atOnce, port, subPort = port } = this.#options
    const bench = this.#bench
    await bench.fleet.connect(subscribers, atOnce, (index) => this.#subscriberRole(index), bench.dial(subPort))
    const clients = await bench.fleet.connect(publishers, atOnce, (index) => bench.role(`p${index}`))
    const connectSeconds = bench.seconds()
    if (bench.fleet.connected < publishers + subscribers) return bench.unconnected()
    const senders = clients.map((client, index) => (client.sender = this.#sender(client, index)))
    const phase = await this.#measure(senders)
    this.#reportProblems(phase)
    return bench.outcome(phase.ending, { ...this.#figures(phase, connectSeconds), ...this.#latencyFigures() })
  }

  #subscriberRole(index: number): ClientRole {
    const { mode, prefix, publishers, subQos, protocolVersion, order, persistent, offline = false } = this.#options
    const latency = this.#latency?.delivery
    const checks = { publishers: order ? publishers : 0, countsGaps: mode !== 'shared', latency }
    return {
      ...this.#bench.role(`s${index}`, offline || persistent),
      leaves: offline,
      subscribe: subscribeFrame(filterOf(mode, prefix, index, publishers), subQos, protocolVersion),
      inspector: latency || order ? new Inspector(this.#bench.tally, checks) : undefined,
    }
  }

  #sender({ wire, receiveMaximum }: BenchClient, index: number): BenchSender {
    const { mode, prefix, publishers, qos, protocolVersion: version, size, window, order = false } = this.#options
    // With many publishers, smaller batches limit the memory.
    const mostBytes = Math.min(batchBytes, Math.max(4096, (64 * batchBytes) / publishers))
    return new BenchSender({
      index,
      wire,
      batch: new FrameBatch({ topic: topicOf(mode, prefix, index), qos, version, payloadBytes: size, mostBytes }),
      tally: this.#bench.tally,
      window: Math.min(window, receiveMaximum),
      numbered: order,
      ackLatency: this.#latency?.ack,
    })
  }

  /** A failed warm-up is reported with its own figures. */
  async #measure(senders: readonly BenchSender[]): Promise<Phase> {
    const { warmup, count, publishers } = this.#options
    const first = warmup > 0 ? await this.#load(senders, Math.ceil(warmup / publishers)) : undefined
    if (first && first.ending !== 'done') return first
    this.#bench.tally.reset()
    this.#latency?.delivery.clear()
    this.#latency?.ack.clear()
    return this.#load(senders, Math.floor(count / publishers))
  }

  async #load(senders: readonly BenchSender[], perSender: number): Promise<Phase> {
    const { rate, settle } = this.#options
    const { tally, watch, fleet, host } = this.#bench
    const messages = perSender * senders.length
    const [startUs, startCpuUs] = [host.nowUs(), host.cpuUs()]
    const load =
      rate === undefined
        ? new Pump(senders, perSender, this.#deliveries, tally)
        : new Pacer(senders, messages, rate, host.nowUs)
    fleet.moved = (client) => {
      load.wake(client?.sender)
      watch.poke()
    }
    load.wake()
    const progress = (): number => tally.sent + tally.received + tally.acked + tally.pongs
    const ending = await watch.until(() => this.#isDone(messages), progress, settle)
    fleet.moved = () => {}
    if (load instanceof Pacer) load.stop()
    const seconds = Math.max(1, (tally.lastUs || host.nowUs()) - startUs) / 1e6
    return { ending, messages, seconds, cpuShare: (host.cpuUs() - startCpuUs) / Math.max(1, host.nowUs() - startUs) }
  }

  #isDone(messages: number): boolean {
    const { sent, received, acked, rejected, pongs } = this.#bench.tally
    if (sent < messages || received < messages * this.#deliveries) return false
    if (this.#options.qos > 0) return acked + rejected >= messages
    return this.#deliveries > 0 || pongs >= this.#options.publishers
  }

  #reportProblems({ messages }: Phase): void {
    const { qos, subQos } = this.#options
    const bench = this.#bench
    const { sent, received, acked, rejected, strayAcks, outOfOrder, gaps } = bench.tally
    const missing = messages * this.#deliveries - received
    const allowsDuplicates = qos === 1 && subQos > 0
    bench.problem(missing, 'messages were not delivered')
    if (qos > 0) bench.problem(sent - acked - rejected, 'messages were not acknowledged')
    if (!allowsDuplicates) bench.problem(-missing, 'messages were delivered twice')
    bench.problem(rejected, 'messages were acknowledged with an error')
    bench.problem(strayAcks, 'acknowledgements were for no message in flight')
    bench.problem(outOfOrder, 'messages came out of order')
    bench.problem(gaps, 'messages were missing when a later one came')
  }

  #figures({ messages, seconds, cpuShare }: Phase, connectSeconds: number): Figures {
    const { mode, qos, publishers, subscribers, size: sizeBytes, window, offline } = this.#options
    const { sent, acked, received, duplicates, outOfOrder } = this.#bench.tally
    const expected = messages * this.#deliveries
    const queued = acked * this.#copies
    return {
      ...{ mode, qos, publishers, subscribers, sizeBytes, window },
      ...{ sent, acked, received, expected, lost: Math.max(0, expected - received), duplicates, outOfOrder },
      dropped: this.#bench.fleet.dropped,
      connectSeconds: round(connectSeconds, 3),
      seconds: round(seconds, 4),
      inPerSecond: Math.round(sent / seconds),
      outPerSecond: Math.round(received / seconds),
      generatorCpu: round(cpuShare, 2),
      ...(offline && { queued, queuedPerSecond: Math.round(queued / seconds) }),
    }
  }

  #latencyFigures(): Figures {
    if (!this.#latency) return {}
    const [p50Us, p99Us, p999Us, maxUs] = quantilesOf(this.#latency.delivery)
    const [ackP50Us, ackP99Us, ackP999Us, ackMaxUs] = quantilesOf(this.#latency.ack)
    return {
      ...(!this.#options.offline && { p50Us, p99Us, p999Us, maxUs }),
      ...(this.#options.qos > 0 && { ackP50Us, ackP99Us, ackP999Us, ackMaxUs }),
    }
  }
}

function quantilesOf(histogram: Histogram) {
  return [histogram.quantile(0.5), histogram.quantile(0.99), histogram.quantile(0.999), histogram.max] as const
}
