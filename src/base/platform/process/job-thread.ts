import { DefaultDeserializer, DefaultSerializer, deserialize, getHeapStatistics, serialize } from 'node:v8'
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker, workerData } from 'node:worker_threads'
import type { Log } from '../../host.ts'
import type { JobWorker, WaitingSteps } from '../../util/steps.ts'
import { MiB } from '../../util/units.ts'
import { oldSpaceLimit } from './memory.ts'
import { garbageCollector } from './process.ts'

/** Most jobs end within this time. If each took a turn of the event loop, a busy node would run few of them per second. */
const blockingMs = 2
/** An idle thread ends after this time, which frees its heap. */
const idleMs = 10_000

interface ThreadData {
  readonly port: MessagePort
  /** Set to 1 when the response is in the port. */
  readonly answered: Int32Array
}

/** The results are serialized one after the other, so that the main thread can read them in steps. */
interface JobResponse {
  readonly bytes: Uint8Array
  readonly count: number
}

interface Job {
  readonly request: unknown
  readonly ended: PromiseWithResolvers<void>
  outcome?: JobResponse | Error | 'unavailable'
}

/** Runs jobs in order on one thread, which exists only while there are some. Its script calls `serveJobs`. */
export class JobThread implements JobWorker {
  readonly #script: URL
  readonly #log: Log
  /** The first one is running. */
  readonly #jobs: Job[] = []
  #thread: (ThreadData & { readonly worker: Worker; readonly idle: NodeJS.Timeout }) | undefined = undefined

  constructor(script: URL, log: Log) {
    this.#script = script
    this.#log = log
  }

  *run(request: unknown): WaitingSteps<Iterable<unknown> | undefined> {
    const job: Job = { request, ended: Promise.withResolvers() }
    if (this.#jobs.push(job) === 1) {
      this.#send()
      this.#block()
    }
    while (job.outcome === undefined) yield job.ended.promise
    if (job.outcome instanceof Error) throw job.outcome
    return job.outcome === 'unavailable' ? undefined : resultsOf(job.outcome)
  }

  #send(): void {
    try {
      const { worker, port, answered } = (this.#thread ??= this.#start())
      Atomics.store(answered, 0, 0)
      const bytes = serialize(this.#jobs[0]!.request)
      port.postMessage(bytes, [bytes.buffer])
      // Only a busy thread keeps the process alive.
      worker.ref()
    } catch (error) {
      this.#failed(error as Error)
    }
  }

  #block(): void {
    if (this.#thread === undefined || this.#jobs.length === 0) return
    Atomics.wait(this.#thread.answered, 0, 0, blockingMs)
    const received = receiveMessageOnPort(this.#thread.port)
    if (received) this.#end(received.message as JobResponse)
  }

  #start(): ThreadData & { worker: Worker; idle: NodeJS.Timeout } {
    const { port1: port, port2 } = new MessageChannel()
    const answered = new Int32Array(new SharedArrayBuffer(4))
    const worker = new Worker(this.#script, {
      workerData: { port: port2, answered } satisfies ThreadData,
      transferList: [port2],
      execArgv: [],
      resourceLimits: { maxOldGenerationSizeMb: oldSpaceLimit() / MiB, maxYoungGenerationSizeMb: 12 },
    })
    const idle = setTimeout(() => this.#jobs.length === 0 && this.#stop(), idleMs).unref()
    port.on('message', (response: JobResponse) => this.#end(response)).unref()
    worker.on('error', (error: Error) => {
      if (this.#thread?.worker !== worker) return
      this.#stop()
      this.#failed(error)
    })
    return { worker, port, answered, idle }
  }

  #stop(): void {
    clearTimeout(this.#thread?.idle)
    this.#thread?.port.close()
    void this.#thread?.worker.terminate()
    this.#thread = undefined
  }

  /** Only a full heap is caused by the job. A thread also fails to start when the process has no file descriptors left. */
  #failed(err: NodeJS.ErrnoException): void {
    if (err.code === 'ERR_WORKER_OUT_OF_MEMORY')
      return this.#end(new Error('it needs more memory than the heap has; raise --max-old-space-size in NODE_OPTIONS'))
    this.#log.warn({ err }, 'a worker thread has failed, so the main thread does its work while clients wait')
    this.#end('unavailable')
  }

  #end(outcome: NonNullable<Job['outcome']>): void {
    const job = this.#jobs.shift()
    if (job === undefined) return
    job.outcome = outcome
    job.ended.resolve()
    if (this.#jobs.length > 0) return this.#send()
    this.#thread?.worker.unref()
    this.#thread?.idle.refresh()
  }
}

function* resultsOf({ bytes, count }: JobResponse): Generator<unknown> {
  const reader = new DefaultDeserializer(bytes)
  reader.readHeader()
  for (let left = count; left > 0; left--) yield reader.readValue()
}

/** For the script of a `JobThread`. @param resultsFor must not throw */
export function serveJobs(resultsFor: (request: unknown) => Iterable<unknown>): void {
  const { port, answered } = workerData as ThreadData
  const garbageBytes = Math.min(64 * MiB, oldSpaceLimit() / 8)
  let keptBytes = 0
  port.on('message', (request: Uint8Array) => {
    const writer = new DefaultSerializer()
    writer.writeHeader()
    let count = 0
    for (const result of resultsFor(deserialize(request))) {
      writer.writeValue(result)
      count++
    }
    const bytes = writer.releaseBuffer()
    port.postMessage({ bytes, count } satisfies JobResponse, [bytes.buffer])
    Atomics.store(answered, 0, 1)
    Atomics.notify(answered, 0)
    // V8 would let this heap grow to its own limit, but both heaps count for the memory limit of the process.
    keptBytes = Math.min(keptBytes, usedBytes())
    if (usedBytes() < keptBytes + garbageBytes) return
    garbageCollector()()
    keptBytes = usedBytes()
  })
}

function usedBytes(): number {
  const { used_heap_size: heap, external_memory: external } = getHeapStatistics()
  return heap + external
}
