import type { IClientSubscribeOptions, MqttClient } from 'mqtt'
import type { ISubackPacket } from 'mqtt-packet'
import { CliError, Exit, interruption, note, type Io } from '../io.ts'
import { causeOf, reasonWords } from './fault.ts'
import type { ClientLink, Receive } from './link.ts'
import type { ClientSettings } from './settings.ts'

interface ConnectedOptions {
  /** Handles messages, from the first packet on. */
  readonly receive?: Receive
  /** Connect again after a loss? */
  readonly reconnect: boolean
  /** Time limit for everything, after which the command ends with exit code 27. */
  readonly waitSeconds?: number | undefined
  /** Resolves when stdout is closed. The command then ends with success. */
  readonly closed?: Promise<unknown>
}

/**
 * Connects, runs `work` and disconnects. A signal, the time limit or a lost connection ends `work` early: its `ended` is
 * aborted, and the returned promise rejects with a CliError.
 * @returns the error of the connection, after which the broker may not have received everything
 */
export async function withConnection(
  settings: ClientSettings,
  io: Io,
  { receive, reconnect, waitSeconds, closed }: ConnectedOptions,
  work: (link: ClientLink, ended: AbortSignal) => Promise<void>,
): Promise<Error | undefined> {
  // mqtt.js takes 0.1 s to load, so only commands that need it load it.
  const { ClientLink } = await import('./link.ts')
  const link = new ClientLink(settings, io, receive, reconnect)
  const interrupted = interruption(io)
  const ended = new AbortController()
  let timer: NodeJS.Timeout | undefined
  const timeout = new Promise<never>((_resolve, reject) => {
    const timeOut = (): void => reject(new CliError(Exit.timeout, 'timed out'))
    if (waitSeconds !== undefined) timer = setTimeout(timeOut, waitSeconds * 1000)
  })
  const ends = [interrupted.signalled, timeout, ...(closed ? [closed] : [])]
  let forceClose = true
  let error: Error | undefined
  try {
    await Promise.race([...ends, link.ready])
    const working = work(link, ended.signal)
    working.catch(() => {})
    await Promise.race([...ends, link.lost, working])
    forceClose = false
  } finally {
    clearTimeout(timer)
    interrupted.stop()
    ended.abort()
    error = await link.close(forceClose)
  }
  return error
}

/**
 * Subscribes to `filters`, and reports those that the broker refused or granted with a lower QoS.
 * @throws CliError when it granted none.
 */
export async function subscribeTo(
  client: MqttClient,
  filters: readonly string[],
  options: IClientSubscribeOptions,
  io: Io,
): Promise<void> {
  const answer = await new Promise<ISubackPacket>((resolve, reject) => {
    client.subscribe([...filters], options, (error, _granted, packet) => {
      if (packet) resolve(packet)
      else reject(new CliError(Exit.failure, `cannot subscribe: ${causeOf(error ?? undefined)}`))
    })
  })
  const version = client.options.protocolVersion ?? 4
  const codes = answer.granted as readonly number[]
  let refusals = 0
  for (const [at, filter] of filters.entries()) {
    const code = codes[at] ?? 0x80
    if (code < 0x80) {
      if (code < options.qos) note(io, `"${filter}" was granted with QoS ${code} at most`)
      continue
    }
    refusals++
    const message = `the broker refused "${filter}": ${reasonWords(code, version, answer.properties?.reasonString)}`
    if (refusals === filters.length) throw new CliError(Exit.refused, message)
    note(io, message)
  }
}
