import { createHistogram, type Histogram, type RecordableHistogram } from 'node:perf_hooks'
import { Bench, type BenchOutcome, round } from './bench.ts'
import type { BenchClient, ClientRole } from './client.ts'
import { FrameBatch, subscribeFrame } from './frames.ts'
import { ConstantRateLoad, WindowedLoad } from './load.ts'
import type { RunEnd } from './monitor.ts'
import {
  deliveriesOf,
  filterOf,
  topicOf,
  type BenchPublishOptions,
  type ConnectOptions,
  type SubscribeOptions,
} from './options.ts'
import { PayloadChecker } from './payload-checker.ts'
import { BenchSender } from './sender.ts'
import { nowUs } from './counters.ts'
import type { Progress } from '../../support/progress.ts'

const batchBytes = 65_536

type BenchStats = BenchOutcome['stats']

/** One load: the warm-up, or the measurement. */
interface Phase {
  readonly ending: RunEnd
  /** The messages of all publishers together. */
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
  readonly #latency: { readonly delivery: RecordableHistogram; readonly ack: RecordableHistogram } | undefined
  /** How many sessions get each message. */
  readonly #copies: number
  /** How many of them receive it during the run. */
  readonly #deliveries: number

  constructor(options: BenchPublishOptions, progress: Progress) {
    this.#options = options
    this.#bench = new Bench(options, progress, options.timeout)
    this.#latency = options.rate === undefined ? undefined : { delivery: createHistogram(), ack: createHistogram() }
    this.#copies = deliveriesOf(options.mode, options.subscribers, options.publishers)
    this.#deliveries = options.offline ? 0 : this.#copies
  }

  async run(): Promise<BenchOutcome> {
    const { publishers, subscribers, atOnce, port, subPort = port } = this.#options
    const bench = this.#bench
    await bench.fleet.connect(subscribers, atOnce, (index) => this.#subscriberRole(index), bench.dial(subPort))
    const clients = await bench.fleet.connect(publishers, atOnce, (index) => bench.role(`p${index}`))
    const connectSeconds = bench.seconds()
    if (bench.fleet.connected < publishers + subscribers) return bench.connectFailure()
    const senders = clients.map((client, index) => (client.sender = this.#sender(client, index)))
    const phase = await this.#measure(senders)
    this.#reportProblems(phase)
    return bench.outcome(phase.ending, { ...this.#stats(phase, connectSeconds), ...this.#latencyStats() })
  }

  #subscriberRole(index: number): ClientRole {
    const { mode, prefix, publishers, subQos, protocolVersion, order, persistent, offline = false } = this.#options
    const latency = this.#latency?.delivery
    const checks = { publishers: order ? publishers : 0, countsGaps: mode !== 'shared', latency }
    return {
      ...this.#bench.role(`s${index}`, offline || persistent),
      leaves: offline,
      subscribe: subscribeFrame(filterOf(mode, prefix, index, publishers), subQos, protocolVersion),
      checker: latency || order ? new PayloadChecker(this.#bench.counters, checks) : undefined,
    }
  }

  #sender({ socket, receiveMaximum }: BenchClient, index: number): BenchSender {
    const { mode, prefix, publishers, qos, protocolVersion: version, size, window, order = false } = this.#options
    // With many publishers, smaller batches limit the memory.
    const maxBytes = Math.min(batchBytes, Math.max(4096, (64 * batchBytes) / publishers))
    return new BenchSender({
      index,
      socket,
      batch: new FrameBatch({ topic: topicOf(mode, prefix, index), qos, version, payloadBytes: size, maxBytes }),
      counters: this.#bench.counters,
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
    this.#bench.counters.reset()
    this.#latency?.delivery.reset()
    this.#latency?.ack.reset()
    return this.#load(senders, Math.floor(count / publishers))
  }

  async #load(senders: readonly BenchSender[], perSender: number): Promise<Phase> {
    const { rate, settle } = this.#options
    const { counters, monitor, fleet } = this.#bench
    const messages = perSender * senders.length
    const [startUs, startCpuUs] = [nowUs(), cpuUs()]
    const load =
      rate === undefined
        ? new WindowedLoad(senders, perSender, this.#deliveries, counters)
        : new ConstantRateLoad(senders, messages, rate)
    fleet.onActivity = (client) => {
      load.wake(client?.sender)
      monitor.check()
    }
    load.wake()
    const progress = (): number => counters.sent + counters.received + counters.acked + counters.pongs
    const ending = await monitor.until(() => this.#isDone(messages), progress, settle)
    fleet.onActivity = () => {}
    if (load instanceof ConstantRateLoad) load.stop()
    const seconds = Math.max(1, (counters.lastUs || nowUs()) - startUs) / 1e6
    return { ending, messages, seconds, cpuShare: (cpuUs() - startCpuUs) / Math.max(1, nowUs() - startUs) }
  }

  #isDone(messages: number): boolean {
    const { sent, received, acked, rejected, pongs } = this.#bench.counters
    if (sent < messages || received < messages * this.#deliveries) return false
    if (this.#options.qos > 0) return acked + rejected >= messages
    return this.#deliveries > 0 || pongs >= this.#options.publishers
  }

  #reportProblems({ messages }: Phase): void {
    const { qos, subQos } = this.#options
    const bench = this.#bench
    const { sent, received, acked, rejected, strayAcks, outOfOrder, gaps } = bench.counters
    const missing = messages * this.#deliveries - received
    const allowsDuplicates = qos === 1 && subQos > 0
    bench.addProblem(missing, 'messages were not delivered')
    if (qos > 0) bench.addProblem(sent - acked - rejected, 'messages were not acknowledged')
    if (!allowsDuplicates) bench.addProblem(-missing, 'messages were delivered twice')
    bench.addProblem(rejected, 'messages were acknowledged with an error')
    bench.addProblem(strayAcks, 'acknowledgements matched no in-flight message')
    bench.addProblem(outOfOrder, 'messages arrived out of order')
    bench.addProblem(gaps, 'messages were missing when a later one arrived')
  }

  #stats({ messages, seconds, cpuShare }: Phase, connectSeconds: number): BenchStats {
    const { mode, qos, publishers, subscribers, size: sizeBytes, window, offline } = this.#options
    const { sent, acked, received, duplicates, outOfOrder } = this.#bench.counters
    const expected = messages * this.#deliveries
    const queued = acked * this.#copies
    return {
      mode,
      qos,
      publishers,
      subscribers,
      sizeBytes,
      window,
      sent,
      acked,
      received,
      expected,
      lost: Math.max(0, expected - received),
      duplicates,
      outOfOrder,
      dropped: this.#bench.fleet.dropped,
      connectSeconds: round(connectSeconds, 3),
      seconds: round(seconds, 4),
      inPerSecond: Math.round(sent / seconds),
      outPerSecond: Math.round(received / seconds),
      generatorCpu: round(cpuShare, 2),
      ...(offline && { queued, queuedPerSecond: Math.round(queued / seconds) }),
    }
  }

  #latencyStats(): BenchStats {
    if (!this.#latency) return {}
    const [p50Us, p99Us, p999Us, maxUs] = quantilesOf(this.#latency.delivery)
    const [ackP50Us, ackP99Us, ackP999Us, ackMaxUs] = quantilesOf(this.#latency.ack)
    return {
      ...(!this.#options.offline && { p50Us, p99Us, p999Us, maxUs }),
      ...(this.#options.qos > 0 && { ackP50Us, ackP99Us, ackP999Us, ackMaxUs }),
    }
  }
}

/** CPU time of this process so far. */
function cpuUs(): number {
  const { user, system } = process.cpuUsage()
  return user + system
}

function quantilesOf(histogram: Histogram) {
  return [histogram.percentile(50), histogram.percentile(99), histogram.percentile(99.9), histogram.max] as const
}

/** Subscribes or resumes sessions, and counts received messages. */
export async function runSubscribe(options: SubscribeOptions, progress: Progress): Promise<BenchOutcome> {
  const { subscribers, seconds, count, persistent = false } = options
  const bench = new Bench(options, progress, options.timeout + (count === undefined ? seconds : 0))
  const { counters, fleet, monitor } = bench
  // The first queued messages arrive together with CONNACK, before any client is ready.
  let [startUs, startCpuUs] = [nowUs(), cpuUs()]
  await fleet.connect(subscribers, options.atOnce, (index) => ({
    ...bench.role(`s${index}`, persistent),
    resumes: persistent,
    subscribe: subscribeFrame(options.filter, options.qos, options.protocolVersion),
  }))
  if (fleet.connected < subscribers) return bench.connectFailure()
  if (!persistent) [startUs, startCpuUs] = [nowUs(), cpuUs()]
  const isDone = (): boolean => (count === undefined ? nowUs() - startUs >= seconds * 1e6 : counters.received >= count)
  fleet.onActivity = () => monitor.check()
  const ending = await monitor.until(isDone, () => counters.received, Number.POSITIVE_INFINITY)
  const took = (nowUs() - startUs) / 1e6
  const generatorCpu = (cpuUs() - startCpuUs) / 1e6 / took
  return bench.outcome(ending, {
    subscribers,
    qos: options.qos,
    received: counters.received,
    duplicates: counters.duplicates,
    dropped: fleet.dropped,
    seconds: round(took, 3),
    outPerSecond: Math.round(counters.received / took),
    generatorCpu: round(generatorCpu, 2),
  })
}

/** Connects idle clients, and holds them. */
export async function runConnect(options: ConnectOptions, progress: Progress): Promise<BenchOutcome> {
  const { connections, hold } = options
  const bench = new Bench(options, progress, options.timeout + hold)
  const { fleet, monitor } = bench
  await fleet.connect(connections, options.atOnce, (index) => bench.role(`i${index}`))
  const seconds = bench.seconds()
  if (fleet.connected === 0) return bench.connectFailure()
  const heldUs = nowUs() + hold * 1e6
  const ending = await monitor.until(
    () => nowUs() >= heldUs,
    () => 0,
    Number.POSITIVE_INFINITY,
  )
  return bench.outcome(fleet.ending === 'done' ? ending : fleet.ending, {
    connections,
    connected: fleet.connected,
    refused: fleet.refused,
    dropped: fleet.dropped,
    seconds: round(seconds, 3),
    connectsPerSecond: Math.round(fleet.connected / seconds),
    holdSeconds: hold,
  })
}
