import type { TLSSocket } from 'node:tls'
import type { Log } from '../../host.ts'
import { type ClusterDirectory, JoinRefusal, parseJoinRequest } from './cluster-directory.ts'
import { type JoinAnswer, type JoinRequest, type KeyReport, readLine, type WantedKeys, writeLine } from './join-wire.ts'

const timeoutMs = 10_000

/** Applies the keys, if they are given and the node can get them, and reports those in use. */
export type KeyReporter = (apply: WantedKeys | undefined) => Promise<KeyReport>

export interface JoinContext {
  /** The name with which the client has authenticated; undefined: it has no certificate that this node trusts. */
  readonly peer: string | undefined
  /** Undefined: this node cannot issue certificates. */
  readonly directory: ClusterDirectory | undefined
  readonly reportKeys: KeyReporter | undefined
  readonly log: Log
}

/** Answers a request for a certificate or a key report, then closes the socket. */
export async function answerJoin(socket: TLSSocket, context: JoinContext): Promise<void> {
  const { peer, reportKeys, log } = context
  const remote = `${socket.remoteAddress}:${socket.remotePort}`
  try {
    const request = (await readLine(socket, timeoutMs)) as Partial<Record<keyof JoinRequest | 'keys', unknown>>
    if (reportKeys && request.keys !== undefined)
      writeLine(socket, { report: peer === undefined ? null : await reportKeys(wantedIn(request.keys)) })
    else {
      const answer = await answerTo(request, context)
      if ('refused' in answer) log.warn({ remote, why: answer.refused }, "a node's certificate request was rejected")
      else log.info({ remote, node: request.node }, 'a certificate was issued to a node')
      writeLine(socket, answer)
    }
  } catch (error) {
    log.warn({ remote, err: (error as Error).message }, "could not respond to a node's certificate request")
  }
  socket.end()
  // Not `socket.setTimeout`, which further bytes of the peer would extend.
  const timer = setTimeout(() => socket.destroy(), timeoutMs).unref()
  socket.once('close', () => clearTimeout(timer))
}

async function answerTo(
  { token, node: name, publicKey: key }: Partial<Record<keyof JoinRequest, unknown>>,
  { peer, directory }: JoinContext,
): Promise<JoinAnswer> {
  try {
    if (!directory)
      throw new JoinRefusal('this node cannot issue certificates: ask one that was started with --cluster DIR')
    const { node, publicKey } = parseJoinRequest(name, key)
    if (typeof token !== 'string' && peer !== node)
      throw new JoinRefusal('a token is required: create one with godwit cluster token')
    const certificate =
      typeof token === 'string'
        ? await directory.redeem(token, node, publicKey)
        : await directory.renew(node, publicKey)
    return { certificate, authority: directory.authorities, signature: directory.signature() }
  } catch (error) {
    if (error instanceof JoinRefusal) return { refused: error.message }
    throw error
  }
}

function wantedIn(keys: unknown): WantedKeys | undefined {
  const { authorities, digest } = (keys as { apply?: Partial<Record<keyof WantedKeys, unknown>> } | null)?.apply ?? {}
  return typeof authorities === 'string' && typeof digest === 'string' ? { authorities, digest } : undefined
}
