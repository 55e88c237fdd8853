import type { Socket } from 'node:net'
import { parseJson } from '../../util/attempt.ts'

// Protocol with which a node gets or renews its certificate from a node that has the cluster directory:
//
//   TLS, ALPN "godwit-join"     the server has a certificate; for a renewal, the client does, too
//   ▶ {"token":"…","node":"d","publicKey":"<SPKI, base64>"} ⏎      without a token: to renew the one that it shows
//   ◀ {"certificate":"<PEM>","authority":"<PEM>","signature":"<of authority, base64>"} ⏎   or {"refused":"why"}
//
// A key rotation uses the same protocol, with a client certificate, to ask a node about its keys:
//
//   ▶ {"keys":{"apply":{…}}} ⏎      without `apply`, the node changes nothing
//   ◀ {"report":{…}} ⏎              null for a client that the node does not trust

export const alpn = { link: 'godwit/1', join: 'godwit-join' } as const

export interface JoinRequest {
  readonly token?: string | undefined
  readonly node: string
  readonly publicKey: string
}

export type JoinAnswer =
  | { readonly certificate: string; readonly authority: string; readonly signature: string }
  | { readonly refused: string }

/** The keys that a cluster directory prescribes. */
export interface WantedKeys {
  /** PEM. */
  readonly authorities: string
  /** See `ClusterDirectory.digest`. */
  readonly digest: string
}

export interface KeyRequest {
  readonly keys: { readonly apply?: WantedKeys | undefined }
}

/** What a running node uses now. */
export interface KeyReport {
  /** The authorities that it trusts, as PEM. */
  readonly authorities: string
  /** Undefined: the node has joined with a token. */
  readonly directory?: DirectoryReport | undefined
  /** The other members, running or not. Undefined: the node has not reached its cluster yet. */
  readonly members?: readonly MemberAddress[] | undefined
  /** Why it could not read its directory, or apply the keys. */
  readonly problem?: string | undefined
}

export interface DirectoryReport {
  readonly path: string
  /** The step of the rotation in progress that the node has applied. */
  readonly step?: string | undefined
  /** Of the directory as the node has loaded it. */
  readonly digest: string
  /** Of the files as they are now. */
  readonly storedDigest?: string | undefined
}

export interface MemberAddress {
  readonly node: string
  readonly address?: string | undefined
  /** The node that reports it has a link to it. */
  readonly isLinked: boolean
}

export interface KeyAnswer {
  readonly report: KeyReport | null
}

/** Most bytes of a line. */
const lineBytes = 16 * 1024

/** Reads one line of JSON with an object. Rejects when it is invalid, too long or late. */
export function readLine(socket: Socket, timeoutMs: number, maxBytes = lineBytes): Promise<object> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = []
    let bytes = 0
    const end = (settle: () => void): void => {
      clearTimeout(timer)
      socket.off('data', take).off('error', fail).off('close', closed)
      settle()
    }
    const fail = (error: Error): void => end(() => reject(error))
    const closed = (): void => fail(new Error('it closed the connection'))
    const take = (chunk: Buffer): void => {
      chunks.push(chunk)
      bytes += chunk.length
      if (bytes > maxBytes) return fail(new Error('its message is too long'))
      if (!chunk.includes(0x0a)) return
      const message = parseJson(Buffer.concat(chunks).toString())
      if (typeof message !== 'object' || message === null) return fail(new Error('its message is not valid JSON'))
      end(() => resolve(message))
    }
    const timer = setTimeout(() => fail(new Error('it did not respond in time')), timeoutMs)
    socket.on('data', take).on('error', fail).on('close', closed)
  })
}

export function writeLine(socket: Socket, message: JoinRequest | JoinAnswer | KeyRequest | KeyAnswer): void {
  socket.write(`${JSON.stringify(message)}\n`)
}
