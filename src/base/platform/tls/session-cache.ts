import type { Server } from 'node:tls'
import { availableMemory } from '../process/memory.ts'
import { resumesSessions, type TlsSettings } from './contexts.ts'

// TLS 1.2 clients without session tickets, such as those with BearSSL, resume by the id of a session that the listener has kept.

/** What OpenSSL needs for one session. */
const sessionBytes = 1024
const mostSessions = Math.min(100_000, Math.floor(availableMemory().bytes / 64 / sessionBytes))

/** How many sessions a listener keeps. */
export function sessionCacheSize(settings: Pick<TlsSettings, 'requestCert' | 'psk'>): number {
  return resumesSessions(settings) ? mostSessions : 0
}

/**
 * The first two fields of an encoded session of TLS 1.2: the format and the protocol version. Recent releases of Node.js put data of
 * their own before them.
 */
const tls12Fields = Buffer.of(2, 1, 1, 2, 2, 3, 3)

/** The cache of the Node.js engine, which turns that of OpenSSL off. OpenSSL still refuses a session that has expired. */
export class SessionCache {
  /** The oldest come first. They are strings, which take less memory than buffers. */
  readonly #sessions = new Map<string, string>()
  #size: number

  constructor(server: Server, size: number) {
    this.#size = size
    server.on('newSession', (id, session, done) => {
      // TLS 1.3 reports its tickets here too, and they would displace the sessions that need the cache.
      if (session.includes(tls12Fields)) this.#add(id, session)
      done()
    })
    server.on('resumeSession', (id, done) => {
      const session = this.#sessions.get(id.toString('latin1'))
      done(null, session === undefined ? undefined : Buffer.from(session, 'latin1'))
    })
  }

  /** Forgets all sessions, because the settings have changed. */
  reset(size: number): void {
    this.#sessions.clear()
    this.#size = size
  }

  #add(id: Buffer, session: Buffer): void {
    this.#sessions.set(id.toString('latin1'), session.toString('latin1'))
    if (this.#sessions.size > this.#size) this.#sessions.delete(this.#sessions.keys().next().value!)
  }
}
