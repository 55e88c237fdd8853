import { Bench, type BenchHost, type BenchOutcome, round } from './bench.ts'
import { subscribeFrame } from './frames.ts'
import type { ConnectOptions, SubscribeOptions } from './options.ts'

/** Subscribes or resumes sessions, and counts received messages. */
export async function runSubscribe(options: SubscribeOptions, host: BenchHost): Promise<BenchOutcome> {
  const { subscribers, seconds, count, persistent = false } = options
  const bench = new Bench(options, host, options.timeout + (count === undefined ? seconds : 0))
  const { counters, fleet, monitor } = bench
  // The first queued messages arrive together with CONNACK, before any client is ready.
  let [startUs, startCpuUs] = [host.nowUs(), host.cpuUs()]
  await fleet.connect(subscribers, options.atOnce, (index) => ({
    ...bench.role(`s${index}`, persistent),
    resumes: persistent,
    subscribe: subscribeFrame(options.filter, options.qos, options.protocolVersion),
  }))
  if (fleet.connected < subscribers) return bench.connectFailure()
  if (!persistent) [startUs, startCpuUs] = [host.nowUs(), host.cpuUs()]
  const isDone = (): boolean =>
    count === undefined ? host.nowUs() - startUs >= seconds * 1e6 : counters.received >= count
  fleet.onActivity = () => monitor.check()
  const ending = await monitor.until(isDone, () => counters.received, Number.POSITIVE_INFINITY)
  const took = (host.nowUs() - startUs) / 1e6
  const generatorCpu = (host.cpuUs() - startCpuUs) / 1e6 / took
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
export async function runConnect(options: ConnectOptions, host: BenchHost): Promise<BenchOutcome> {
  const { connections, hold } = options
  const bench = new Bench(options, host, options.timeout + hold)
  const { fleet, monitor } = bench
  await fleet.connect(connections, options.atOnce, (index) => bench.role(`i${index}`))
  const seconds = bench.seconds()
  if (fleet.connected === 0) return bench.connectFailure()
  const heldUs = host.nowUs() + hold * 1e6
  const ending = await monitor.until(
    () => host.nowUs() >= heldUs,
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
