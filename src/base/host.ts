// Interfaces to the operating system. `src/base/platform` implements them with Node, `test/sim` with a seeded simulation.

/** Bytes from or for a socket. Must not be changed after they were passed on. */
export type Bytes = Uint8Array

export interface Clock {
  /** Monotonic milliseconds: keep alive, expiry, delays. Never jumps with the wall clock. */
  now(): number
  /** Unix time in milliseconds: for logs, `$SYS`, and the time between two runs. It can jump. */
  wall(): number
  /** Calls `tick` about every `periodMs` until the returned function is called. */
  every(periodMs: number, tick: () => void): () => void
  /** Calls `run` once, after all reads of this turn of the event loop. Used to flush output. */
  endOfTurn(run: () => void): void
}

export interface Random {
  /** `count` unpredictable bytes. */
  bytes(count: number): Bytes
  /** A uniform integer in [0, below). */
  below(below: number): number
}

/** What the broker knows of a client's certificate. */
export type PeerCertificate = TlsCertificate | ProxiedCertificate

/** A certificate that the broker has received itself, as Node's `tls` shows it. */
export interface TlsCertificate {
  readonly isProxied?: undefined
  readonly subject?: Readonly<Record<string, string | readonly string[] | undefined>>
  /** `DNS:a.example, URI:urn:b`. */
  readonly subjectaltname?: string
  /** The certificate in DER. */
  readonly raw?: Bytes
  /** Hexadecimal. */
  readonly serialNumber?: string
  readonly valid_from: string
  readonly valid_to: string
  /** TLS has verified the chain, the validity and the revocation lists. */
  readonly authorized: boolean
}

/** A client certificate that has failed TLS verification. */
export interface RejectedCertificate {
  /** Such as `CERT_HAS_EXPIRED`. */
  readonly fault: string
  /** The certificate, if a CA of the listener has signed it. Each call verifies the signatures. */
  ifSigned(): TlsCertificate | undefined
}

/** A certificate that a proxy has received. The PROXY header has only its common name: no dates, issuer or fingerprint. */
export interface ProxiedCertificate extends Partial<Record<'raw' | 'serialNumber' | 'subjectaltname', undefined>> {
  readonly isProxied: true
  readonly subject: { readonly CN?: string }
  /** A certificate that the proxy has not verified is left out. */
  readonly authorized: true
}

/** The pre-shared key that a client has proved in its TLS handshake. */
export interface PeerPsk {
  readonly identity: string
}

/** What a reload needs to check a TLS handshake again. */
export interface PeerHandshake {
  /** The cipher suite, by its name in OpenSSL. Undefined for TLS 1.3. */
  readonly suite?: string | undefined
  /** The CA certificates that the peer has sent with its own, as DER in base64. */
  readonly issuers: readonly string[]
  /** Node.js adds those of the listener to `issuers`. */
  readonly includesOwnCas?: true
}

/** As Node.js gives them, with names in lower case. */
export type RequestHeaders = Readonly<Record<string, string | readonly string[] | undefined>> & {
  readonly cookie?: string | undefined
  readonly authorization?: string | undefined
}

/** One peer's byte stream, as the core uses it. */
export interface ByteStream {
  /** Address and port of the peer, for logs and permissions. */
  readonly remote: string
  /** tcp, tls, ws or wss. */
  readonly protocol?: string
  /** The peer's certificate; undefined without a valid one. Reading it is expensive. */
  readonly certificate?: PeerCertificate | undefined
  /** Why the optional certificate that the peer has sent is not valid, such as `CERT_HAS_EXPIRED`. */
  readonly certificateFault?: string | undefined
  /** That certificate, unless its fault rules out that a CA of the listener has signed it. */
  readonly rejectedCertificate?: RejectedCertificate | undefined
  readonly psk?: PeerPsk | undefined
  /** Undefined without TLS, and for TLS 1.3 without issuers. */
  readonly handshake?: PeerHandshake | undefined
  /** The address of the trusted proxy that has opened the connection. */
  readonly proxy?: string | undefined
  /** Of the HTTP request, if the host program has accepted the stream. */
  readonly headers?: RequestHeaders | undefined
  /** Why the client of such a stream may not connect. It learns that from CONNACK, because the upgrade has been answered. */
  readonly denial?: { readonly why: string; readonly remedy: string } | undefined
  /** When the connection was accepted, by the host's clock; undefined: now. */
  readonly openedMs?: number | undefined
  /** For a stream that joins writes and completes them together: what the kernel has not taken of those. */
  readonly joinedBytes?: number
  /** CONNECT was received: ends the limits for pending connections. */
  identified?(): void
  /** The client may be silent for 1.5 times so long, so the probes of TCP must not end the connection earlier. */
  keepAliveAgreed?(seconds: number): void
  /**
   * Queues `bytes`. `written` is called when the kernel has them (or the stream is closed), so that the page can be reused. It is never
   * called before `write` returns, because it may write more while a message is half written.
   * @param isShared the bytes are part of a message that other clients may get too
   */
  write(bytes: Bytes, written: () => void, isShared?: boolean): void
  /** As `write` for each piece, but with fewer system calls. @returns false when this stream cannot do that; nothing is queued then */
  writeAll?(pieces: readonly Bytes[], written: () => void): boolean
  /** Gives the kernel as much of `bytes[0, length)` as it takes now, unless earlier writes wait. @returns how much */
  tryWrite?(bytes: Bytes, length: number): number
  /** As `tryWrite`, for a few pieces in a row. */
  tryWriteAll?(pieces: readonly Bytes[]): number
  /**
   * For a stream that another thread reads: calls `then` later, when all that has arrived so far is reported.
   * @returns false when there is nothing to wait for; `then` is not called
   */
  catchUp?(then: () => void): boolean
  /** Messages wait for the peer's acknowledgements, so a busy node should read these before the input of other clients. */
  readSoon?(): void
  /** Whether its peer has closed it, and `other` was accepted after it. */
  wasReplacedBy?(other: object): boolean
  /** Stops (`true`) or resumes (`false`) reading. */
  pause(paused: boolean): void
  /** Sends what is queued, then closes. Safe to call twice. */
  end(): void
  /** Closes at once, dropping what is queued. */
  destroy(): void
}

/** Events of a stream. `closed` is the last one. */
export interface StreamEvents {
  data(chunk: Bytes): void
  /** Where the rest of a large packet belongs. A stream can read into it and at once pass that part to `data`, which saves a copy. */
  freeSpace?(): Bytes | undefined
  /** `fault` is undefined after an orderly close. */
  closed(error?: Error): void
}

/** Refuses a new stream. */
export function destroyed(stream: ByteStream): StreamEvents {
  stream.destroy()
  return { data() {}, closed() {} }
}

/** Opens streams to other nodes. Both ends are authenticated before a stream is reported. */
export interface Net {
  /**
   * Connects to `address` (host and port). Calls exactly one of `opened` and `failed`, perhaps synchronously.
   * @param opened gets the stream, and the node name from the peer's certificate
   * @param failed for a refused connection (`ECONNREFUSED`), a timeout or a failed authentication (see `LinkFaultError`)
   */
  dial(
    address: string,
    opened: (stream: ByteStream, node: string) => StreamEvents,
    failed: (error: Error & { readonly code?: string }) => void,
  ): void
}

/** A structured log; `pino` fits. */
export interface Log {
  debug(fields: object, message: string): void
  info(fields: object, message: string): void
  warn(fields: object, message: string): void
  error(fields: object, message: string): void
}

export interface Host {
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

/** Memory of the process. */
export interface MemoryGauge {
  /** The limit of V8's old space. Undefined: it is not known. */
  readonly heapLimitBytes?: number
  /** Takes some microseconds. */
  read(): {
    /** Resident memory without reclaimable pages, which is what the system's memory limit counts. */
    readonly residentBytes: number
    /** The part in use, including garbage; the rest is kept by the allocator for reuse. */
    readonly usefulBytes: number
    /** Used share of the limit of V8's old space, 0 to 1. */
    readonly heapShare: number
  }
  /** Collects garbage synchronously. @param compacts also frees the gaps between the remaining objects, which takes longer */
  collect(compacts?: boolean): void
}

/** An error of the disk, with the system's code (`ENOSPC`, `EIO` …). */
export interface DiskError extends Error {
  readonly code?: string
}

/**
 * One folder on a disk. Names are relative to it, with `/` between folders. Methods without a callback block, and are
 * meant for opening, rolling over and closing. The others never block the event loop. Errors are of type DiskError.
 */
export interface Disk {
  /** Names of the files in `folder`, in order; none when it does not exist. */
  list(folder: string): string[]
  /** Creates `folder` if it does not exist. */
  makeFolder(folder: string): void
  /** Opens a file for reading and writing. `create`: creates it; it must not exist yet. */
  open(name: string, create: boolean): DiskFile
  /** How many files the log may keep open. Default: 32. */
  readonly maxOpenFiles?: number | undefined
  /** Calls `read` with an existing file, also when the process has no file descriptors left. For blocking reads only. */
  withSpareFile?<T>(name: string, read: (file: DiskFile) => T): T
  remove(name: string): void
  rename(from: string, to: string): void
  /** Makes the names in `folder` durable: files that were created, renamed or removed. '' is the folder itself. */
  syncFolder(folder: string, done: (error: DiskError | undefined) => void): void
  /** Bytes that can still be written. */
  freeBytes(): number
  /** Size of the volume in bytes, including used space. Without it the volume counts as large. */
  volumeBytes?(): number
}

export interface DiskFile {
  /** Bytes in the file, when it was opened or as far as was written since. */
  readonly size: number
  /**
   * Writes `pieces`, one after the other, at `position`. Reports a fault unless all bytes were written. Nothing is durable
   * before `sync`. The pieces must not change until `done` is called.
   */
  write(pieces: readonly Uint8Array[], position: number, done: (error: DiskError | undefined) => void): void
  /** Makes everything written before this call durable (fdatasync). */
  sync(done: (error: DiskError | undefined) => void): void
  /** Reads up to `into.length` bytes from `position`; fewer only at the end of the file. */
  read(into: Uint8Array, position: number, done: (error: DiskError | undefined, count: number) => void): void
  /** As `read`, but blocks. */
  readNow(into: Uint8Array, position: number): number
  /** Truncates the file, and makes that durable. Blocks. */
  truncate(size: number): void
  /** @param blocks its descriptor is free when this returns, unless a call is in progress */
  close(blocks?: boolean): void
}

/** The index of a store is damaged or missing, and its data cannot be restored from the log. The message says where. */
export class DamagedIndexError extends Error {
  override readonly name = 'DamagedIndexError'
}

export type PasswordDigest = 'md5' | 'ripemd160' | 'sha1' | 'sha224' | 'sha256' | 'sha384' | 'sha512'

/** Parameters of a password hash, which is slow by design. */
export type PasswordWork =
  | {
      readonly kind: 'argon2id'
      readonly password: Bytes
      readonly salt: Bytes
      readonly memoryKiB: number
      readonly passes: number
      readonly lanes: number
      readonly bytes: number
    }
  | {
      readonly kind: 'pbkdf2'
      readonly digest: PasswordDigest
      readonly password: Bytes
      readonly salt: Bytes
      readonly iterations: number
      readonly bytes: number
      /** Unless the result is the given one, the hash with this other salt is the result. */
      readonly retry?: { readonly unless: Bytes; readonly salt: Bytes }
    }
  /** The result is the last 31 characters of the hash's text. Only the first 72 bytes of the password count. */
  | {
      readonly kind: 'bcrypt'
      readonly password: Bytes
      readonly salt: Bytes
      readonly cost: number
      /** This digest of the password, in hexadecimal, takes its place. */
      readonly prehash?: 'sha256'
    }
  /** One digest of the password with the salt before or after it. */
  | {
      readonly kind: 'digest'
      readonly digest: PasswordDigest
      readonly saltPosition: 'prefix' | 'suffix'
      readonly password: Bytes
      readonly salt: Bytes
    }

/** Computes password hashes outside of the event loop, with a limited queue. */
export interface PasswordHasher {
  /** Rejects with a BusyError when the queue is full. */
  hash(work: PasswordWork): Promise<Bytes>
  /** Computes a hash in the event loop if that takes less time than passing it on. Undefined: use `hash`. */
  hashAtOnce?(work: PasswordWork): Bytes | undefined
}

/** A queue is full. */
export class BusyError extends Error {
  override readonly name = 'BusyError'
}

/** Fast cryptographic functions. */
export interface DigestFunctions {
  sha256(data: Bytes): Bytes
  hmacSha256(key: Bytes, data: Bytes): Bytes
  /** Compares in constant time; false for different lengths. */
  same(a: Bytes, b: Bytes): boolean
}

export interface PostAnswer {
  readonly status: number
  readonly body: Bytes
  /** From `Retry-After`; at most 10 minutes. */
  readonly retryAfterMs?: number | undefined
}

/** Posts to a receiver whose status decides, such as a webhook. */
export interface HttpSender {
  /** Rejects when no status arrives in time. Of a large, slow or incomplete body it gives the start. */
  send(body: Bytes, headers: Readonly<Record<string, string>>): Promise<PostAnswer>
}

/** An HTTP service, such as the one for log-ins. */
export interface HttpService {
  /** Posts JSON. Rejects when the answer is late or too large. */
  post(json: string): Promise<PostAnswer>
}
