import type { IClientOptions, IPublishPacket, MqttClient } from 'mqtt'
import { useEffect, useState } from 'preact/hooks'
import { loggedOut } from './api.ts'
import type { Payload } from './explorer/payload.ts'
import { words } from './format.ts'

export interface Received {
  /** Counts the messages since the login. */
  number: number
  atMs: number
  topic: string
  bytes: Uint8Array
  qos: number
  retain: boolean
}

interface Connection {
  readonly client?: MqttClient
  /** Why the connection has ended, unless the user has closed it. */
  readonly error?: string
  readonly filters: readonly string[]
  /** The latest first. */
  readonly messages: readonly Received[]
}

const mostMessages = 100
/** Of all payloads. The latest message is kept whatever its size. */
const mostBytes = 32 * 1024 * 1024
/** A fast topic must not cause a rendering for each message. */
const renderMs = 200

const unused: Connection = { filters: [], messages: [] }
/** It outlasts its page, and ends with the login. */
let current = unused
let logins = 0
let show: ((connection: Connection) => void) | undefined

addEventListener(loggedOut, () => {
  current.client?.end(true)
  current = unused
  logins++
})

/** The connection of the test client. */
export function useMqtt(): Connection {
  const [connection, setConnection] = useState(current)
  useEffect(() => {
    show = setConnection
    const timer = setInterval(() => setConnection(current), renderMs)
    return () => {
      clearInterval(timer)
      show = undefined
    }
  }, [])
  return connection
}

function update(next: Connection): void {
  current = next
  show?.(current)
}

export function changeFilters(change: (filters: readonly string[]) => readonly string[]): void {
  update({ ...current, filters: change(current.filters) })
}

/** Loads mqtt.js at its first call. */
export async function connect(url: string, options: IClientOptions): Promise<void> {
  const login = logins
  update({ ...unused, messages: current.messages })
  const { default: mqtt } = await import('mqtt')
  // The other timers need a worker, which the content security policy does not allow.
  const fixed = { protocolVersion: 5, reconnectPeriod: 0, timerVariant: 'native' } as const
  const client = await mqtt.connectAsync(url, { ...options, ...fixed }, false)
  if (login !== logins || current.client) return void client.end(true)
  let reason = 'The connection was closed.'
  client.on('message', (_topic, _payload, packet) => {
    if (current.client !== client) return
    current = { ...current, messages: withLatest(current.messages, packet) }
  })
  client.on('error', ({ message }) => (reason = message))
  client.on('disconnect', ({ reasonCode = 0, properties }) => {
    const name = (mqtt.ReasonCodes as Record<number, string>)[reasonCode] || 'no reason given'
    reason = `The broker closed the connection: ${words(properties?.reasonString ?? name)}.`
  })
  client.once('close', () => {
    if (current.client === client)
      update({ ...unused, messages: current.messages, error: client.disconnecting ? undefined : reason })
  })
  update({ ...current, client })
}

function withLatest(messages: readonly Received[], { topic, payload, qos, retain }: IPublishPacket): Received[] {
  const bytes = payload as Uint8Array
  const latest = { number: (messages[0]?.number ?? 0) + 1, atMs: Date.now(), topic, qos, retain, bytes }
  let room = mostBytes - bytes.length
  return [latest, ...messages.slice(0, mostMessages - 1).filter((one) => (room -= one.bytes.length) >= 0)]
}

/** A payload as the REST API would give it. */
export function payloadOf(bytes: Uint8Array): Payload {
  try {
    return { payload: new TextDecoder('utf-8', { fatal: true }).decode(bytes), encoding: 'utf8' }
  } catch {
    return { payload: btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join('')), encoding: 'base64' }
  }
}
