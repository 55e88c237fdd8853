import type { QoS } from '../../src/base/message/topic.ts'
import type { Client } from './client.ts'

/** A message from the publisher's point of view. Fields that end in `Seq` are event numbers of the simulation. */
export interface Publication {
  /** The payload starts with it; '' for an empty payload. */
  readonly id: string
  /** The index in the list of all publications. */
  readonly number: number
  readonly by: Client
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  readonly payload: Buffer
  readonly isWill: boolean
  /** -1: no expiry. */
  readonly expirySeconds: number
  /** The MQTT 5 content type; '' for none. */
  readonly contentType: string
  /** When it was first sent; for a will, when its CONNECT was sent. */
  readonly sentSeq: number
  readonly sentMs: number
  /** How often it was sent. */
  sends: number
  /** When its acknowledgement arrived; Infinity before. */
  ackedSeq: number
  ackedMs: number
  /** The reason code of the acknowledgement (MQTT 5). */
  ackedReason: number
  /** The broker must refuse it, or has done so at the limit for retained messages. */
  refused: boolean
  /** A will that the broker must not publish, as its client has sent DISCONNECT. */
  isWithdrawn: boolean
  /** A will that the broker must publish. */
  isDue: boolean
}

/** The payload of a message: its id and a dot, repeated up to `bytes`. */
export function payloadOf(id: string, bytes: number): Buffer {
  return Buffer.alloc(Math.max(bytes, id.length + 1), `${id}.`)
}

/** Reads the id from a payload. */
export function idOf(payload: Uint8Array): string {
  let id = ''
  for (let i = 0; i < payload.length && payload[i] !== 0x2e; i++) id += String.fromCharCode(payload[i]!)
  return id
}
