import type { Clock, Log } from '../../../host.ts'
import { MiB } from '../../../util/units.ts'
import { availableProcessors } from '../../process/control-groups.ts'
import { EpollEngine } from '../epoll/engine.ts'
import { Flag, type SystemCalls } from '../epoll/system-calls.ts'
import { type Direction, ringBytes, ToThread } from './channel.ts'
import { IoThread, type ThreadData } from './io-thread.ts'
import { createRing } from './ring.ts'

export interface IoThreadsOptions extends Pick<ThreadData, 'hasTls' | 'hasWebSockets'> {
  readonly threads: number | 'auto'
  /** Limits the threads of `auto`; undefined: there is no limit. */
  readonly memoryLimitBytes?: number | undefined
  readonly clock: Pick<Clock, 'endOfTurn'>
  readonly log: Log
  /** Script of a thread; default: the built `thread-main.js`. */
  readonly script?: URL
}

/** More threads would only wait for the core. */
const mostAutomatic = 8
/** With `auto`, the core serves new connections while fewer are open: a thread would cost them latency, and the broker memory. */
const connectionsOfCore = 64
/** The part of the memory limit for the core, and for each thread. A thread takes about a tenth of it. */
const memoryPerThreadBytes = 128 * MiB

/** The number of threads that `auto` stands for. */
export function automaticThreads(processors: number, memoryLimitBytes = Infinity): number {
  if (processors < 2) return 0
  const fitting = Math.floor(memoryLimitBytes / memoryPerThreadBytes) - 1
  return Math.max(0, Math.min(processors, fitting, mostAutomatic))
}

/** The I/O threads of a broker. They start when a connection needs them, and one that fails is replaced for the next connection. */
export class IoThreads {
  /** Open connections of all listeners of the epoll engine. */
  connections = 0
  readonly #options: IoThreadsOptions
  readonly #threads = new Set<IoThread>()
  readonly #exits = new Set<Promise<void>>()
  #engine: EpollEngine | undefined = undefined
  /** How many should run; undefined: `auto` has not needed them yet. */
  #wanted: number | undefined
  #starting: Promise<void> | undefined = undefined

  constructor(options: IoThreadsOptions) {
    this.#options = options
    this.#wanted = options.threads === 'auto' ? undefined : options.threads
  }

  get running(): number {
    return this.#threads.size
  }

  /** Starts the threads that the next connection needs. Undefined: there is nothing to wait for. It never rejects. */
  prepare(calls: SystemCalls): Promise<void> | undefined {
    if (this.#starting || !this.#areNeeded) return this.#starting
    this.#wanted ??= automaticThreads(availableProcessors(), this.#options.memoryLimitBytes)
    if (this.#threads.size >= this.#wanted) return undefined
    const starts = Array.from({ length: this.#wanted - this.#threads.size }, () => this.#start(calls))
    return (this.#starting = Promise.allSettled(starts).then((results) => {
      this.#starting = undefined
      const failure = results.find((result) => result.status === 'rejected')
      if (!failure) return
      this.#wanted = this.#threads.size
      const fields = { err: failure.reason as unknown, threads: this.#wanted }
      this.#options.log.error(fields, 'an I/O thread could not start; the broker continues with fewer')
    }))
  }

  /** The thread for a new connection; undefined: the core serves it. */
  next(): IoThread | undefined {
    if (!this.#areNeeded) return undefined
    let least: IoThread | undefined
    for (const thread of this.#threads) if (!least || thread.connections < least.connections) least = thread
    return least
  }

  /** Ends the threads, and with them their connections. */
  async close(): Promise<void> {
    await this.#starting
    this.#wanted = 0
    for (const thread of this.#threads) thread.send(ToThread.stop, 0, 0)
    await Promise.all(this.#exits)
  }

  get #areNeeded(): boolean {
    return this.#options.threads !== 'auto' || this.connections >= connectionsOfCore
  }

  async #start(calls: SystemCalls): Promise<void> {
    const { clock, log, hasTls, hasWebSockets, script = builtScript } = this.#options
    const flags = Flag.nonBlocking | Flag.closeOnExec
    const descriptors = [calls.eventFd(0, flags), calls.eventFd(0, flags), calls.epollCreate(Flag.closeOnExec)] as const
    const [toCore, toThread] = [direction(descriptors[0]), direction(descriptors[1])]
    if (descriptors.includes(-1)) {
      for (const fd of descriptors) if (fd >= 0) calls.close(fd)
      throw new Error('no file descriptor is available for it')
    }
    if (!this.#engine?.isOpen) this.#engine = new EpollEngine(calls, clock)
    const engine = this.#engine
    const thread = new IoThread(engine, script, { toCore, toThread, epoll: descriptors[2], hasTls, hasWebSockets })
    const { worker } = thread
    let fault = new Error('its I/O thread has exited')
    worker.on('error', (error: Error) => (fault = error))
    const exit = new Promise((resolve) => worker.once('exit', resolve)).then(() => {
      this.#exits.delete(exit)
      if (this.#threads.delete(thread) && this.#wanted !== 0)
        log.error(
          { err: fault, connections: thread.connections },
          'an I/O thread has failed; its connections are closed',
        )
      thread.exited(fault)
      engine.close(toCore.signal)
      for (const fd of descriptors.slice(1)) calls.close(fd)
    })
    this.#exits.add(exit)
    await new Promise((resolve, reject) => {
      worker.once('message', resolve)
      void exit.then(() => reject(fault))
    })
    this.#threads.add(thread)
  }
}

/** The path is the same from the source and from the built file. */
const builtScript = new URL('../../../../../dist/base/platform/net/threads/thread-main.js', import.meta.url)

function direction(signal: number): Direction {
  return { ring: createRing(ringBytes), signal }
}
