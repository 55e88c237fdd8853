// Two sites of one user can each have a sensor with the same name, which then share a row. That cannot be told from one sensor that
// two gateways hear, so the row stays one device. It records when each source has last reported, and an alarm names one that stops.
//
// A source is the place in the topic before the name. Bridges with the same place are a source each, because they are other brokers.
// Other clients with the same place are one source, as the instances of a network server are.

import type { DeviceContext } from '../context.ts'
import { typeNameOf } from '../reported-types.ts'
import type { DeviceRow } from '../row.ts'

/** The last report for a device through one connection. */
interface SourceReport {
  readonly client: string
  readonly place: string
  readonly atMs: number
  readonly isBridge?: boolean
  /** The connection has reported before and after another one. */
  readonly hasReturned?: boolean
}

export interface DeviceSource {
  readonly client: string
  /** Undefined: it is a bridge that shares the place. */
  readonly place: string | undefined
  readonly atMs: number
  /** It has reported in turn with another source, so the device has not just moved. Only then is `atMs` kept up to date. */
  readonly isWatched: boolean
}

export const maxSources = 24
/** A source counts as lost for at least this time. */
const lostMs = 86_400_000

// Each source is a hidden attribute, so that nodes merge them one by one:
//
//   name    prefix · `b` and the client id of a bridge, or `p` and the place
//   value   `+` if it is watched, or `-` · time · space · client id
const prefix = typeNameOf(typeNameOf(''))

export function hasSources({ attributes }: Pick<DeviceRow, 'attributes'>): boolean {
  return attributes.some(({ name, value }) => value !== undefined && name.startsWith(prefix))
}

/** By the name of the attribute. */
export function sourcesOf({ attributes }: Pick<DeviceRow, 'attributes'>): Map<string, DeviceSource> {
  const sources = new Map<string, DeviceSource>()
  for (const { name, value } of attributes) {
    if (value === undefined || !name.startsWith(prefix)) continue
    const space = value.indexOf(' ')
    sources.set(name, {
      client: value.slice(space + 1),
      place: name[prefix.length] === 'p' ? name.slice(prefix.length + 1) : undefined,
      atMs: Number.parseInt(value.slice(1, space), 36),
      isWatched: value[0] === '+',
    })
  }
  return sources
}

/** The time in which a source counts as lost, unless it reports again. */
export function lossOf(
  { runs }: Pick<DeviceContext, 'runs'>,
  { atMs }: DeviceSource,
  silentAfterMs: number,
): { readonly fromMs: number; readonly untilMs: number } {
  const fromMs = runs.after(atMs, silentAfterMs)
  return { fromMs, untilMs: fromMs + Math.max(lostMs, silentAfterMs) }
}

/**
 * @param previous the report in the row @param reports those since then, in order
 * @returns the changes of the row's attributes. There are none for a device with one source
 */
export function sourceChanges(
  context: DeviceContext,
  row: DeviceRow,
  previous: SourceReport | undefined,
  reports: readonly SourceReport[],
  silentAfterMs: number,
): Map<string, string | undefined> {
  const sources = sourcesOf(row)
  const changes = new Map<string, string | undefined>()
  const set = (name: string, { client, place, atMs }: SourceReport, isWatched: boolean): void => {
    if (!sources.has(name) && sources.size >= maxSources) return
    sources.set(name, { client, place, atMs, isWatched })
    changes.set(name, `${isWatched ? '+' : '-'}${atMs.toString(36)} ${client}`)
  }
  for (const [name, source] of sources) {
    if (lossOf(context, source, silentAfterMs).untilMs > context.clock.wall()) continue
    sources.delete(name)
    changes.set(name, undefined)
  }
  for (const [at, report] of reports.entries()) {
    const last = reports[at - 1] ?? previous
    const other = last?.client === report.client ? undefined : last
    const sharesPlace = other?.place === report.place && !placeNameOf(sources, report)
    const isByClient = !!report.isBridge && (sharesPlace || sources.has(nameOf(report, true)))
    const isAfterOther = other !== undefined && (isByClient || other.place !== report.place)
    // A gateway that uses several places, such as `tele` and `stat`, stays one source.
    const name = isByClient ? nameOf(report, true) : (placeNameOf(sources, report) ?? nameOf(report, false))
    const known = sources.get(name)
    if (isAfterOther && !sources.has(nameOf(other, true)) && !placeNameOf(sources, other))
      set(nameOf(other, isByClient && other.place === report.place), other, false)
    const isWatched = known?.isWatched || (isAfterOther && (known?.client === report.client || !!report.hasReturned))
    if (isWatched || isAfterOther) set(name, report, isWatched)
  }
  return changes
}

function nameOf({ client, place }: SourceReport, isByClient: boolean): string {
  return isByClient ? `${prefix}b${client}` : `${prefix}p${place}`
}

/** The source by place that has the client of a report, or else its place. */
function placeNameOf(sources: ReadonlyMap<string, DeviceSource>, report: SourceReport): string | undefined {
  for (const [name, { client }] of sources) if (client === report.client && name[prefix.length] === 'p') return name
  const name = nameOf(report, false)
  return sources.has(name) ? name : undefined
}
