import { availableParallelism } from 'node:os'
import { Worker } from 'node:worker_threads'
import { BusyError, type Bytes, type PasswordHasher, type PasswordWork } from '../../host.ts'
import { attempt } from '../../util/attempt.ts'
import { MiB } from '../../util/units.ts'
import { hashNow } from './password-work.ts'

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

/** What a thread answers for one hash. */
export type HashAnswer = { readonly hash: Bytes } | { readonly fault: string }

/** Quick hashes go to a thread together, because a message between threads takes longer than one of them. */
const maxBatch = 32

function isQuick(work: PasswordWork): boolean {
  return isInstant(work) || (work.kind === 'pbkdf2' && work.iterations <= 1000)
}

/** Such a hash costs the event loop less time than queueing it and exchanging messages with a thread. */
function isInstant(work: PasswordWork): boolean {
  return work.kind === 'digest' || (work.kind === 'argon2id' && work.memoryKiB * work.passes <= 16)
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
  readonly #busy = new Map<Worker, readonly PasswordJob[]>()
  #queue: PasswordJob[] = []
  #closed = false

  constructor(options: PasswordPoolOptions = {}) {
    this.#threads = options.threads ?? hashingThreads()
    this.#maxWaiting = options.waiting ?? 256
    this.#script = options.script ?? new URL('./password-worker.js', import.meta.url)
  }

  hash(work: PasswordWork): Promise<Bytes> {
    if (this.#closed) return Promise.reject(new BusyError('the pool is closed'))
    if (this.#busy.size >= this.#threads && this.#queue.length >= this.#maxWaiting)
      return Promise.reject(new BusyError('too many passwords are being checked'))
    return new Promise((resolve, reject) => {
      this.#queue.push({ work, resolve, reject })
      this.#next()
    })
  }

  hashAtOnce(work: PasswordWork): Bytes | undefined {
    // After an error, `hash` tries again and reports it.
    return isInstant(work) ? attempt(() => hashNow(work)) : undefined
  }

  /** Ends the threads, and rejects pending hashes. */
  async close(): Promise<void> {
    this.#closed = true
    const left = [...this.#busy.values(), this.#queue].flat()
    const workers = [...this.#busy.keys(), ...this.#idle]
    this.#queue = []
    this.#busy.clear()
    this.#idle.length = 0
    for (const { reject } of left) reject(new BusyError('the pool is closed'))
    await Promise.all(workers.map((worker) => worker.terminate()))
  }

  #next(): void {
    if (this.#queue.length === 0 || (this.#idle.length === 0 && this.#busy.size >= this.#threads)) return
    const slowAt = this.#queue.findIndex(({ work }, at) => at === maxBatch || !isQuick(work))
    const jobs = this.#queue.splice(0, slowAt < 0 ? maxBatch : Math.max(1, slowAt))
    let worker: Worker
    try {
      worker = this.#idle.pop() ?? this.#start()
    } catch (error) {
      // The system has no thread or descriptor for it.
      for (const { reject } of jobs) reject(error as Error)
      return queueMicrotask(() => this.#next())
    }
    this.#busy.set(worker, jobs)
    // Only busy threads keep the process alive.
    worker.ref()
    worker.postMessage(jobs.map(({ work }) => work))
  }

  #start(): Worker {
    const worker = new Worker(this.#script, { execArgv: [] })
    let error = new Error('the password verification thread has exited')
    worker.on('message', (answers: readonly HashAnswer[]) => {
      const jobs = this.#busy.get(worker)
      if (!jobs) return
      this.#busy.delete(worker)
      this.#idle.push(worker)
      worker.unref()
      for (const [at, answer] of answers.entries()) {
        if ('hash' in answer) jobs[at]!.resolve(answer.hash)
        else jobs[at]!.reject(new Error(answer.fault))
      }
      this.#next()
    })
    worker.on('error', (thrown) => (error = thrown instanceof Error ? thrown : new Error(String(thrown))))
    worker.on('exit', () => {
      const jobs = this.#busy.get(worker) ?? []
      this.#busy.delete(worker)
      const at = this.#idle.indexOf(worker)
      if (at >= 0) this.#idle.splice(at, 1)
      for (const { reject } of jobs) reject(error)
      this.#next()
    })
    return worker
  }
}
