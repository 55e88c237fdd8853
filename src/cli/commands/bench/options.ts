import type { HostPort } from '../../../base/util/host-port.ts'
import type { QoS } from '../../../base/message/topic.ts'
import type { BenchVersion } from './frames.ts'
import { type ShowFlags } from '../../support/output.ts'

export const modes = ['pairs', 'fanin', 'fanout', 'shared'] as const
export type Mode = (typeof modes)[number]

/** With this prefix, the clients declare themselves as tools. */
export const defaultPrefix = 'bench'

/** Options of all subcommands. */
export interface CommonOptions extends HostPort, ShowFlags {
  readonly protocolVersion: BenchVersion
  readonly username?: string
  readonly pw?: string
  /** Clients connecting at the same time. */
  readonly atOnce: number
  readonly prefix: string
  readonly timeout: number
  readonly quiet?: boolean
}

export interface BenchPublishOptions extends CommonOptions {
  readonly mode: Mode
  readonly publishers: number
  readonly subscribers: number
  readonly count: number
  readonly warmup: number
  readonly qos: QoS
  readonly subQos: QoS
  readonly size: number
  readonly window: number
  readonly order?: boolean
  /** Port for the subscribers, to connect them to another node of a cluster. */
  readonly subPort?: number
  readonly settle: number
  /** Subscribers have sessions that outlive their connections. */
  readonly persistent?: boolean
  /** Subscribers disconnect before the publishing starts, so that the broker queues the messages. */
  readonly offline?: boolean
  /** Messages per second of all publishers (open loop). */
  readonly rate?: number
}

export interface SubscribeOptions extends CommonOptions {
  readonly subscribers: number
  readonly filter: string
  readonly qos: QoS
  readonly seconds: number
  readonly count?: number
  readonly persistent?: boolean
}

export interface ConnectOptions extends CommonOptions {
  readonly connections: number
  readonly hold: number
}

export function topicOf(mode: Mode, prefix: string, publisher: number): string {
  return mode === 'fanout' ? `${prefix}/all` : `${prefix}/t/${publisher}`
}

export function filterOf(mode: Mode, prefix: string, subscriber: number, publishers: number): string {
  if (mode === 'pairs' || mode === 'fanout') return topicOf(mode, prefix, subscriber % publishers)
  return mode === 'fanin' ? `${prefix}/#` : `$share/bench/${prefix}/#`
}

/** How many subscribers get each message. */
export function deliveriesOf(mode: Mode, subscribers: number, publishers: number): number {
  if (mode === 'pairs') return subscribers / publishers
  return mode === 'shared' ? Math.min(1, subscribers) : subscribers
}

/** Error message for options that do not fit together. */
export function faultOf(options: BenchPublishOptions): string | undefined {
  const { mode, publishers, subscribers, count, order, size, rate, offline } = options
  if (mode === 'pairs' && subscribers % publishers !== 0)
    return `--mode pairs needs as many subscribers as publishers, or a multiple; got ${subscribers} for ${publishers}`
  if (offline && subscribers === 0) return '--offline needs subscribers: without a session nothing is kept'
  if (count < publishers)
    return `--count ${count} is too low: it must allow one message for each of ${publishers} publishers`
  if (order && size < 16) return `--order needs a --size of 16 or more: the payload carries the sequence number`
  if (rate !== undefined && size < 8) return `latency needs a --size of 8 or more: the payload carries a timestamp`
  return undefined
}
