import type { IClientSubscribeOptions, MqttClient } from 'mqtt'
import type { ISubackPacket } from 'mqtt-packet'
import type { QoS } from '../../../base/message/topic.ts'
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
  let link = new ClientLink(settings, io, receive, reconnect)
  const interrupted = interruption(io)
  const ended = new AbortController()
  const timeout = Promise.withResolvers<never>()
  const timeOut = (): void => timeout.reject(new CliError(Exit.timeout, 'timed out'))
  const timer = waitSeconds === undefined ? undefined : setTimeout(timeOut, waitSeconds * 1000)
  const ends = [interrupted.signalled, timeout.promise, ...(closed ? [closed] : [])]
  let forceClose = true
  let error: Error | undefined
  try {
    await Promise.race([...ends, link.ready]).catch(async (fault: unknown) => {
      const hasFailed = fault instanceof CliError && (fault.exit === Exit.failure || fault.exit === Exit.refused)
      if (!settings.fallback || !hasFailed || !link.mayLackVersion5) throw fault
      await link.close(true)
      if (settings.debug) note(io, 'The broker did not accept MQTT 5; trying MQTT 3.1.1')
      link = new ClientLink(settings.fallback, io, receive, reconnect)
      await Promise.race([...ends, link.ready])
    })
    const working = work(link, ended.signal)
    working.catch(() => {})
    await Promise.race([...ends, link.lost, working])
    forceClose = false
  } finally {
    clearTimeout(timer)
    interrupted[Symbol.dispose]()
    ended.abort()
    error = await link.close(forceClose)
  }
  return error
}

export interface WantedSubscription {
  readonly filter: string
  readonly qos: QoS
}

/**
 * Subscribes with one packet for each QoS, and reports the filters that the broker refused or granted with a lower QoS.
 * @throws CliError when it granted none.
 */
export async function subscribeTo(
  client: MqttClient,
  wanted: readonly WantedSubscription[],
  options: Omit<IClientSubscribeOptions, 'qos'>,
  io: Io,
): Promise<void> {
  const subscribeWith = async (qos: QoS) => {
    const filters = wanted.filter((one) => one.qos === qos).map(({ filter }) => filter)
    const { granted, properties } = await new Promise<ISubackPacket>((resolve, reject) => {
      client.subscribe([...filters], { ...options, qos }, (error, _granted, packet) => {
        if (packet) resolve(packet)
        else reject(new CliError(Exit.failure, `cannot subscribe: ${causeOf(error ?? undefined)}`))
      })
    })
    const codes = granted as readonly number[]
    return filters.map((filter, at) => ({ filter, qos, code: codes[at] ?? 0x80, why: properties?.reasonString }))
  }
  const answers = await Promise.all([...new Set(wanted.map(({ qos }) => qos))].map(subscribeWith))
  const version = client.options.protocolVersion ?? 4
  let refusals = 0
  for (const { filter, qos, code, why } of answers.flat()) {
    if (code < 0x80) {
      if (code < qos) note(io, `"${filter}" was granted with a maximum QoS of ${code}`)
      continue
    }
    refusals++
    const message = `the broker rejected "${filter}": ${reasonWords(code, version, why)}`
    if (refusals === wanted.length) throw new CliError(Exit.refused, message)
    note(io, message)
  }
}
