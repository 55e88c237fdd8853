import type { HostedDestination } from '../../destinations/hosted-destination.ts'
import type { HostedOutput } from '../../outputs/control.ts'
import { processUsage } from '../../base/platform/process/process-stats.ts'
import { type Commits, commitsBetween, commitsOf } from '../dashboard/live-sample.ts'
import { largestLag } from '../destinations/stats.ts'
import type { LoopDelays } from '../metrics/loop-delays.ts'
import type { ScrapedNode } from '../metrics/scrape.ts'

/**
 *            recorded as       over time   over nodes
 *   counter  increase per s    mean        sum
 *   level    value             mean        sum
 *   peak     value             largest     largest
 */
export type FigureKinds = Readonly<Record<string, 'counter' | 'level' | 'peak'>>

/** Something that has a history. */
export interface HistorySubject {
  readonly kinds: FigureKinds
  /** The same object while its counters continue. */
  readonly identity: object
  /** In the order of `kinds`. Undefined: it has no meaningful values now. */
  read(): number[] | undefined
}

const nodeKinds: FigureKinds = {
  messagesIn: 'counter',
  messagesOut: 'counter',
  bytesIn: 'counter',
  bytesOut: 'counter',
  dropped: 'counter',
  refused: 'counter',
  clients: 'level',
  sessions: 'level',
  queued: 'level',
  commitMeanMs: 'peak',
  commitP99Ms: 'peak',
  delayMaxMs: 'peak',
  residentBytes: 'level',
}
const destinationKinds: FigureKinds = {
  received: 'counter',
  acknowledged: 'counter',
  redelivered: 'counter',
  messages: 'level',
  bytes: 'level',
  consumers: 'level',
  inFlight: 'level',
  lag: 'peak',
}
const outputKinds: FigureKinds = {
  received: 'counter',
  sent: 'counter',
  retries: 'counter',
  deadLetters: 'counter',
  dropped: 'counter',
  lagMessages: 'level',
  lagSeconds: 'peak',
}

export function kindsOf(source: string | undefined): FigureKinds {
  if (source === undefined) return nodeKinds
  return source.startsWith('$output/') ? outputKinds : destinationKinds
}

export function nodeSubject({ broker, measured }: ScrapedNode, delays: LoopDelays): HistorySubject {
  let before: Commits | undefined
  return {
    kinds: nodeKinds,
    identity: broker,
    read() {
      const { ledger, sessions } = broker
      const { messagesIn, messagesOut, bytesIn, bytesOut } = broker.rates.totals()
      const now = commitsOf(measured)
      const { meanMs = 0, p99Ms = 0 } = (before && now && commitsBetween(before, now, 1)) ?? {}
      before = now
      const { lostTotal, refused, pending } = ledger
      return [
        messagesIn,
        messagesOut,
        bytesIn,
        bytesOut,
        lostTotal,
        refused,
        sessions.online,
        sessions.size,
        pending,
        meanMs,
        p99Ms,
        delays.takeMaxMs(),
        processUsage().residentBytes,
      ]
    },
  }
}

export function destinationSubject(hosted: HostedDestination): HistorySubject {
  return { kinds: destinationKinds, identity: hosted, read: () => destinationValues(hosted) }
}

function destinationValues({ destination, stream, life }: HostedDestination): number[] | undefined {
  // Two nodes have its messages during a move.
  if (!life.is('settled')) return undefined
  let [acknowledged, redelivered, consumers, inFlight] = [0, 0, 0, 0]
  for (const dispatcher of destination.dispatchers) {
    acknowledged += dispatcher.acknowledged
    redelivered += dispatcher.redelivered
    consumers += dispatcher.members.all.length
    inFlight += dispatcher.inFlight
  }
  const { received, messages, bytes } = destination
  return [received, acknowledged, redelivered, messages, bytes, consumers, inFlight, stream ? largestLag(stream) : 0]
}

export function outputSubject(output: HostedOutput): HistorySubject {
  return {
    kinds: outputKinds,
    identity: output,
    read() {
      const { sent, retries, deadLetters, dropped, expired, lagMessages, lagMs } = output.stats()
      return [output.received, sent, retries, deadLetters, dropped + expired, lagMessages, lagMs / 1000]
    },
  }
}
