import { MqttError, Reason, temporary } from '../../base/message/reason.ts'
import type { Timed, TimingWheel } from '../../sessions/wheel.ts'
import type { Limits } from './limits.ts'
import type { Client } from '../connections/client.ts'
import { remedies } from '../../base/message/remedies.ts'

/** Closes a connection without CONNECT in time, after 1.5 times its keep alive [MQTT-3.1.2-22], or when its socket stalls. */
export class Watchdog implements Timed {
  // Times are whole numbers in fields without an initial value, so that V8 allocates nothing for them.
  dueMs: number
  tick = -1
  #connection: Client | undefined
  readonly #wheel: TimingWheel
  readonly #limits: Limits
  #openedMs: number
  #progress = 0
  #progressMs: number

  /** @param openedMs when the socket was accepted: the time for TLS and WebSocket handshakes counts */
  constructor(connection: Client, wheel: TimingWheel, limits: Limits, openedMs?: number) {
    const { lastSeenMs } = connection
    this.#connection = connection
    this.#wheel = wheel
    this.#limits = limits
    this.dueMs = Infinity
    this.#openedMs = Math.ceil(openedMs ?? lastSeenMs)
    this.#progressMs = Math.floor(lastSeenMs)
    this.#next(connection, lastSeenMs)
  }

  /** The connection has ended. The wheel refers to this object until its slot comes; the connection can be freed now. */
  connectionClosed(): void {
    this.#connection = undefined
  }

  due(nowMs: number): void {
    const connection = this.#connection
    if (connection === undefined || connection.state === 'closed') return
    if (connection.state !== 'connected') {
      if (nowMs >= this.#openedMs + this.#limits.connectSeconds * 1000)
        return connection.fail(connectTimeout(connection.isHeld))
    } else {
      if (nowMs >= keepAliveEndMs(connection))
        return connection.fail(
          new MqttError(
            Reason.keepAliveTimeout,
            'MQTT-3.1.2-22',
            'keep-alive timeout: no packet received within 1.5 times the keep-alive interval',
          ),
        )
      const { unsentBytes } = connection.output
      const progress = progressOf(connection)
      if (unsentBytes === 0 || progress !== this.#progress) this.#progressMs = Math.floor(nowMs)
      this.#progress = progress
      if (nowMs >= this.#progressMs + this.#limits.stallSeconds * 1000) {
        connection.fail(
          new MqttError(
            Reason.quotaExceeded,
            'MQTT-4.13.2-1',
            `the client has stopped reading, with ${unsentBytes} bytes waiting to be sent`,
            {
              remedy: remedies.stallSeconds,
            },
          ),
        )
        // The client would not read DISCONNECT either.
        return connection.destroy()
      }
    }
    this.#next(connection, nowMs)
  }

  /** Extends the time for CONNECT by a delay that the broker has imposed. */
  extendConnectTime(ms: number): void {
    this.#openedMs += Math.ceil(ms)
  }

  /** CONNECT was accepted: the keep alive begins. */
  connectAccepted(nowMs: number): void {
    if (this.#connection) this.#next(this.#connection, nowMs)
  }

  #next(connection: Client, nowMs: number): void {
    // An internal subscriber has no network that could fail.
    if (connection.listener.isProgram) return
    const connectEndMs = this.#openedMs + this.#limits.connectSeconds * 1000
    const stallCheckMs = nowMs + (this.#limits.stallSeconds * 1000) / 2
    const connected = connection.state === 'connected'
    this.#wheel.schedule(this, Math.ceil(connected ? Math.min(keepAliveEndMs(connection), stallCheckMs) : connectEndMs))
  }
}

/** A number that changes while a client reads. */
export function progressOf({ output, session, transport }: Client): number {
  // The kernel reports space only when much of its buffer is free, so acknowledgements count too.
  return output.writes + (session?.acks ?? 0) - (transport.joinedBytes ?? 0)
}

function keepAliveEndMs({ keepAliveSeconds, lastSeenMs }: Client): number {
  return keepAliveSeconds === 0 ? Infinity : lastSeenMs + keepAliveSeconds * 1500
}

/** A client that has waited for the broker must try again, which many do not after a protocol error. */
function connectTimeout(hasWaited: boolean): MqttError {
  const facts = { remedy: remedies.connectSeconds }
  if (!hasWaited) return new MqttError(Reason.protocolError, 'MQTT-3.1.4', 'no CONNECT was accepted in time', facts)
  const why = 'the broker did not respond to CONNECT within limits.connectSeconds'
  return temporary(new MqttError(Reason.serverUnavailable, 'MQTT-3.1.4', why, { ...facts, mayBeRestart: true }))
}
