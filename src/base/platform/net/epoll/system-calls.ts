import { constants } from 'node:os'
import { getSystemErrorMap } from 'node:util'
import { attempt } from '../../../util/attempt.ts'

/** The functions of the C library that the engine needs. Each returns -1 for an error, whose number `errno` gives. */
export interface SystemCalls {
  readonly socket: (family: number, type: number, protocol: number) => number
  readonly setsockopt: (fd: number, level: number, name: number, value: Int32Array, bytes: number) => number
  readonly bind: (fd: number, address: Buffer, bytes: number) => number
  readonly connect: (fd: number, address: Buffer, bytes: number) => number
  readonly listen: (fd: number, backlog: number) => number
  readonly getsockname: (fd: number, address: Buffer, bytes: Int32Array) => number
  readonly accept4: (fd: number, address: Buffer, bytes: Int32Array, flags: number) => number
  readonly read: (fd: number, into: Uint8Array, bytes: number) => number
  readonly write: (fd: number, from: Uint8Array, bytes: number) => number
  /** For sockets, these two take less time than `read` and `write`. Node.js ignores SIGPIPE, so a closed socket gives an error. */
  readonly recv: (fd: number, into: Uint8Array, bytes: number, flags: number) => number
  readonly send: (fd: number, from: Uint8Array, bytes: number, flags: number) => number
  /** Offers the kernel the first `piecesPerWrite` pieces. */
  readonly writev: (fd: number, pieces: readonly Uint8Array[]) => number
  readonly fcntl: (fd: number, command: number, value: number) => number
  readonly shutdown: (fd: number, how: number) => number
  readonly close: (fd: number) => number
  readonly eventFd: (count: number, flags: number) => number
  readonly epollCreate: (flags: number) => number
  readonly epollControl: (epoll: number, operation: number, fd: number, event: Int32Array) => number
  readonly epollWait: (epoll: number, events: Int32Array, most: number, timeoutMs: number) => number
  /** These two return 1, and the text, on success. */
  readonly inetPton: (family: number, text: string, into: Buffer) => number
  readonly inetNtop: (family: number, address: Buffer, into: Buffer, bytes: number) => string
  readonly errno: () => number
  readonly exitAtOnce: (code: number) => void
  /** Calls `readable` from the event loop while the descriptor can be read. */
  readonly poll: (fd: number, readable: () => void) => { close(): void }
  readonly eventLayout: EventLayout
}

/** `struct epoll_event` in words of 32 bits. Its first word has the events. */
export interface EventLayout {
  readonly words: number
  readonly dataWord: number
}

/** The kernel packs the structure only on x86-64. The constants below are the same on both architectures. */
const eventLayouts: Partial<Record<string, EventLayout>> = {
  x64: { words: 3, dataWord: 1 },
  arm64: { words: 4, dataWord: 2 },
}

/** Linux allows 1,024, but a socket takes fewer at once. */
export const piecesPerWrite = 64
export const Flag = { nonBlocking: 0x800, closeOnExec: 0x8_0000 } as const
export const { EAGAIN, EINTR, ECONNABORTED, EMFILE, ENFILE } = constants.errno

let loaded: Promise<SystemCalls | undefined> | undefined
let mallocTrim: ((keptBytes: number) => number) | undefined

/** Undefined: this platform has no epoll, or koffi cannot be loaded. */
export function loadSystemCalls(): Promise<SystemCalls | undefined> {
  return (loaded ??= load().catch(() => undefined))
}

/**
 * Call it last, before the process ends because of a failure. koffi syncs stdout and stderr in its destructors, and never returns
 * if the second sync fails, as it does for a log file on a failed disk.
 */
export async function skipNativeDestructors(): Promise<void> {
  const calls = await loaded
  if (calls) process.on('exit', calls.exitAtOnce)
}

/** Returns the memory that glibc keeps for reuse to the system. It does nothing with musl, or before the system calls are loaded. */
export function releaseFreeMemory(): void {
  mallocTrim?.(0)
}

async function load(): Promise<SystemCalls | undefined> {
  const eventLayout = eventLayouts[process.arch]
  if (process.platform !== 'linux' || eventLayout === undefined) return undefined
  const { default: koffi } = await import('koffi')
  // The symbols of the process include those of its C library, whether that is glibc or musl.
  const libc = koffi.load(null)
  mallocTrim = attempt(() => libc.func('int malloc_trim(size_t)'))
  return {
    socket: libc.func('int socket(int, int, int)'),
    setsockopt: libc.func('int setsockopt(int, int, int, void*, int)'),
    bind: libc.func('int bind(int, void*, int)'),
    connect: libc.func('int connect(int, void*, int)'),
    listen: libc.func('int listen(int, int)'),
    getsockname: libc.func('int getsockname(int, void*, void*)'),
    accept4: libc.func('int accept4(int, void*, void*, int)'),
    read: libc.func('long read(int, void*, size_t)'),
    write: libc.func('long write(int, void*, size_t)'),
    recv: libc.func('long recv(int, void*, size_t, int)'),
    send: libc.func('long send(int, void*, size_t, int)'),
    writev: withIoVectors(libc.func('long writev(int, void*, int)'), koffi.address),
    fcntl: libc.func('int fcntl(int, int, int)'),
    shutdown: libc.func('int shutdown(int, int)'),
    close: libc.func('int close(int)'),
    eventFd: libc.func('int eventfd(unsigned int, int)'),
    epollCreate: libc.func('int epoll_create1(int)'),
    epollControl: libc.func('int epoll_ctl(int, int, int, void*)'),
    epollWait: libc.func('int epoll_wait(int, void*, int, int)'),
    inetPton: libc.func('int inet_pton(int, const char*, void*)'),
    inetNtop: libc.func('const char* inet_ntop(int, void*, void*, int)'),
    exitAtOnce: libc.func('void _exit(int)'),
    errno: () => koffi.errno(),
    poll: (fd, readable) => koffi.node.poll(fd, () => asCallback(readable)),
    eventLayout,
  }
}

/** Fills the array of `struct iovec` here, because koffi would look up each member of each piece by its name. */
function withIoVectors(
  writev: (fd: number, vectors: BigUint64Array, count: number) => number,
  addressOf: (bytes: Uint8Array) => bigint,
): SystemCalls['writev'] {
  const vectors = new BigUint64Array(2 * piecesPerWrite)
  return (fd, pieces) => {
    const count = Math.min(pieces.length, piecesPerWrite)
    for (let at = 0; at < count; at++) {
      const piece = pieces[at]!
      vectors[2 * at] = addressOf(piece)
      vectors[2 * at + 1] = BigInt(piece.length)
    }
    return writev(fd, vectors, count)
  }
}

/**
 * koffi calls the function outside a callback scope of Node.js, where an exception is lost, and ticks and promises wait for the next
 * event. An immediate provides both.
 */
function asCallback(run: () => void): void {
  try {
    run()
    setImmediate(nothing)
  } catch (error) {
    setImmediate(() => {
      throw error
    })
  }
}

function nothing(): void {}

/** An error with the fields and the text that `node:net` gives it. */
export function systemError(syscall: string, errno: number, place?: string): NodeJS.ErrnoException {
  const [code, text] = getSystemErrorMap().get(-errno) ?? [`E${errno}`, 'unknown error']
  const message = place === undefined ? `${syscall} ${code}` : `${syscall} ${code}: ${text} ${place}`
  return Object.assign(new Error(message), { code, errno: -errno, syscall })
}

const socketErrors = new Map<string, NodeJS.ErrnoException>()

/** `systemError` for the end of a connection. Connections share these errors, because making one takes longer than a disconnect. */
export function socketError(syscall: string, errno: number): NodeJS.ErrnoException {
  return socketErrors.getOrInsertComputed(`${syscall} ${errno}`, () => {
    const error = systemError(syscall, errno)
    // A stack trace would keep the first connection in memory.
    error.stack = String(error)
    return error
  })
}
