import type { IClientOptions, IPublishPacket, MqttClient } from 'mqtt'
import { useEffect, useRef, useState } from 'preact/hooks'

export interface Received {
  atMs: number
  topic: string
  text: string
  qos: number
  retain: boolean
}

interface Connection {
  readonly client?: MqttClient
  /** Why the connection has ended, unless the user has closed it. */
  readonly error?: string
  /** The latest first. */
  readonly messages: readonly Received[]
  readonly connect: (url: string, options: IClientOptions) => Promise<void>
}

const mostMessages = 100
const mostBytes = 2048
/** A fast topic must not cause a rendering for each message. */
const renderMs = 200

/** An MQTT connection that ends with the component. mqtt.js is loaded at the first `connect`. */
export function useMqtt(): Connection {
  const [state, setState] = useState<Pick<Connection, 'client' | 'error'>>({})
  const [messages, setMessages] = useState<readonly Received[]>([])
  const own = useRef<{ client?: MqttClient; isClosed?: true; messages: Received[] }>({ messages: [] }).current
  useEffect(() => {
    const timer = setInterval(() => setMessages(own.messages), renderMs)
    return () => {
      clearInterval(timer)
      own.isClosed = true
      own.client?.end(true)
    }
  }, [])
  const connect = async (url: string, options: IClientOptions): Promise<void> => {
    setState({})
    const client = (own.client = await open(url, options))
    if (own.isClosed) return void client.end(true)
    let reason = 'The connection was closed.'
    client.on(
      'message',
      (_topic, _payload, packet) => (own.messages = [receivedOf(packet), ...own.messages.slice(0, mostMessages - 1)]),
    )
    client.on('error', ({ message }) => (reason = message))
    client.on(
      'disconnect',
      ({ reasonCode, properties }) =>
        (reason = `The broker closed the connection: ${properties?.reasonString ?? `reason code ${reasonCode}`}.`),
    )
    client.once('close', () => setState(client.disconnecting ? {} : { error: reason }))
    setState({ client })
  }
  return { ...state, messages, connect }
}

async function open(url: string, options: IClientOptions): Promise<MqttClient> {
  const { default: mqtt } = await import('mqtt')
  // The other timers need a worker, which the content security policy does not allow.
  return mqtt.connectAsync(url, { ...options, protocolVersion: 5, reconnectPeriod: 0, timerVariant: 'native' }, false)
}

function receivedOf({ topic, payload, qos, retain }: IPublishPacket): Received {
  return { atMs: Date.now(), topic, qos, retain, text: textOf(payload as Uint8Array) }
}

function textOf(payload: Uint8Array): string {
  const start = payload.subarray(0, mostBytes)
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(start, { stream: payload.length > mostBytes })
  } catch {
    return `base64: ${btoa(String.fromCharCode(...start))}`
  }
}
