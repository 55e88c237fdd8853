import { availableParallelism } from 'node:os'
import type { Worker } from 'node:worker_threads'
import { BusyError, type Bytes, type PasswordHasher, type PasswordWork } from '../../host.ts'
import { MiB } from '../../util/units.ts'
import { startWorker } from '../process/program-files.ts'

export interface PasswordPoolOptions {
  /** Most hashes at the same time; default: `hashingThreads` without a memory limit. */
  readonly threads?: number
  /** Most hashes that wait; default: 256. */
  readonly waiting?: number
  /** Script of a thread; default: the built worker next to this file. */
  readonly script?: URL
}

/** The part of the memory limit for each thread. During a hash with the default costs, a thread takes about an eighth of it. */
const memoryPerThreadBytes = 256 * MiB

/** One thread for every two processors, as far as the memory limit allows. */
export function hashingThreads(memoryLimitBytes = Infinity, processors = availableParallelism()): number {
  return Math.max(1, Math.min(processors >> 1, Math.floor(memoryLimitBytes / memoryPerThreadBytes)))
}

interface PasswordJob {
  readonly work: PasswordWork
  readonly resolve: (hash: Bytes) => void
  readonly reject: (error: Error) => void
}

/**
 * Hashes passwords on separate threads: a hash takes as long as a thousand messages, and on libuv's threads it would delay an
 * fsync.
 *
 *   hash() ─▶ bounded queue ─▶ idle or new thread ─▶ result, next job
 */
export class PasswordPool implements PasswordHasher {
  readonly #threads: number
  readonly #maxWaiting: number
  readonly #script: URL
  readonly #idle: Worker[] = []
  readonly #busy = new Map<Worker, PasswordJob>()
  #queue: PasswordJob[] = []
  #refused = 0
  #closed = false

  constructor(options: PasswordPoolOptions = {}) {
    this.#threads = options.threads ?? hashingThreads()
    this.#maxWaiting = options.waiting ?? 256
    this.#script = options.script ?? new URL('./password-worker.js', import.meta.url)
  }

  /** Hashes that were refused because too many waited. */
  get refused(): number {
    return this.#refused
  }

  hash(work: PasswordWork): Promise<Bytes> {
    if (this.#closed) return Promise.reject(new BusyError('the pool is closed'))
    if (this.#busy.size >= this.#threads && this.#queue.length >= this.#maxWaiting) {
      this.#refused++
      return Promise.reject(new BusyError('too many passwords are being checked'))
    }
    return new Promise((resolve, reject) => {
      this.#queue.push({ work, resolve, reject })
      this.#next()
    })
  }

  /** Ends the threads, and rejects pending hashes. */
  async close(): Promise<void> {
    this.#closed = true
    const left = [...this.#busy.values(), ...this.#queue]
    const workers = [...this.#busy.keys(), ...this.#idle]
    this.#queue = []
    this.#busy.clear()
    this.#idle.length = 0
    for (const { reject } of left) reject(new BusyError('the pool is closed'))
    await Promise.all(workers.map((worker) => worker.terminate()))
  }

  #next(): void {
    if (this.#queue.length === 0 || (this.#idle.length === 0 && this.#busy.size >= this.#threads)) return
    const job = this.#queue.shift()!
    let worker: Worker
    try {
      worker = this.#idle.pop() ?? this.#start()
    } catch (error) {
      // The system has no thread or descriptor for it.
      job.reject(error as Error)
      return queueMicrotask(() => this.#next())
    }
    this.#busy.set(worker, job)
    // Only busy threads keep the process alive.
    worker.ref()
    worker.postMessage(job.work)
  }

  #start(): Worker {
    const worker = startWorker(this.#script, { execArgv: [] })
    let error = new Error('the thread that checked the password has ended')
    worker.on('message', (answer: { readonly hash: Bytes } | { readonly fault: string }) => {
      const job = this.#busy.get(worker)
      if (!job) return
      this.#busy.delete(worker)
      this.#idle.push(worker)
      worker.unref()
      if ('hash' in answer) job.resolve(answer.hash)
      else job.reject(new Error(answer.fault))
      this.#next()
    })
    worker.on('error', (thrown) => (error = thrown instanceof Error ? thrown : new Error(String(thrown))))
    worker.on('exit', () => {
      const job = this.#busy.get(worker)
      this.#busy.delete(worker)
      const at = this.#idle.indexOf(worker)
      if (at >= 0) this.#idle.splice(at, 1)
      job?.reject(error)
      this.#next()
    })
    return worker
  }
}
