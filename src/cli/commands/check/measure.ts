import { isUnreachable } from '../../../admin/cluster/control.ts'
import { alarmsOf } from '../../../admin/api/alarm-kinds.ts'
import { api } from '../../../admin/api/index.ts'
import { dayMs } from '../../../base/util/units.ts'
import { parseEndpoint } from '../../support/client/endpoint.ts'
import { AdminClient, callAdmin, type AdminFlags } from '../../support/admin/client.ts'
import { CliError, Exit, type Io } from '../../support/io.ts'
import { nodeText } from '../../support/output.ts'
import { bytesText, plural, sum } from '../../support/text.ts'
import type { CheckMeasurement } from './result.ts'
import { type Sample, samplesOf } from '../../support/admin/samples.ts'

export interface ConnectFlags {
  readonly username?: string
  readonly pwFile?: string
  readonly cafile?: string
  readonly timeout: number
}

/** Time for a connection, log-in included. A broker that refuses it, or does not answer, is critical. */
export async function connection(url: string, flags: ConnectFlags, io: Io): Promise<CheckMeasurement> {
  const [{ withConnection }, { clientSettings }] = await Promise.all([
    import('../../support/client/connection.ts'),
    import('../../support/client/settings.ts'),
  ])
  const given = { ...flags, url: parseEndpoint(url), tls: true, keepalive: 60 } as const
  const settings = await clientSettings(given, io.env, { name: 'check', properties: [] })
  const startMs = performance.now()
  let tookMs = 0
  try {
    await withConnection(settings, io, { reconnect: false, waitSeconds: flags.timeout }, () => {
      tookMs = performance.now() - startMs
      return Promise.resolve()
    })
  } catch (error) {
    if (!(error instanceof CliError) || error.exit === Exit.interrupted || error.exit === Exit.usage) throw error
    const value = (performance.now() - startMs) / 1000
    return { text: error.message, name: 'time', value, unit: 's', state: 'critical' }
  }
  return { text: `connected in ${tookMs.toFixed(0)} ms`, name: 'time', value: tookMs / 1000, unit: 's' }
}

/** The alarms of all nodes. The state is that of the most urgent one. */
export async function alarms(flags: AdminFlags & { readonly ignore?: string[] }, io: Io): Promise<CheckMeasurement> {
  const status = await callAdmin(flags, io, api.diagnostics.status, { node: flags.node })
  const active = alarmsOf(status).filter(({ alarm }) => !flags.ignore?.includes(alarm))
  const kinds = [...new Set(active.map(({ alarm }) => alarm))].join(', ')
  const details = active.map(
    ({ alarm, node, text, remedy }) =>
      `${alarm} on ${nodeText(node)}: ${text}${remedy === undefined ? '' : `; ${remedy}`}`,
  )
  const text = active.length === 0 ? 'no alarms' : `${plural(active.length, 'alarm')} (${kinds}): ${active[0]!.text}`
  return { text, details, name: 'alarms', value: active.length, unit: '', state: active[0]?.severity ?? 'ok' }
}

export async function cluster(flags: AdminFlags, io: Io): Promise<CheckMeasurement> {
  const { nodes, state } = await callAdmin(flags, io, api.cluster.status, { node: flags.node })
  const members = nodes.filter((node) => node.lost === true || !['left', 'evicted'].includes(node.state))
  const lost = nodes.filter((node) => isUnreachable(node) || node.standInOn !== undefined || node.lost === true)
  const names = lost.length === 0 ? '' : `: ${lost.map(({ node }) => node).join(', ')}`
  return {
    text:
      state === 'evicted'
        ? 'the other nodes have evicted this node: restart it'
        : `${lost.length} of ${plural(members.length, 'node')} unreachable${names}`,
    name: 'unreachable',
    value: lost.length,
    unit: '',
    ...(state === 'evicted' && { state: 'critical' }),
  }
}

export async function disk(flags: AdminFlags, io: Io): Promise<CheckMeasurement> {
  const samples = await scraped(flags, io)
  const value = valueOf(samples, 'godwit_store_free_bytes', 'this node stores nothing on disk')
  const isFull = samples.some(({ name, value: full }) => name === 'godwit_store_full' && full > 0)
  const text = isFull
    ? `storage is full: messages are being rejected; ${bytesText(value)} free`
    : `${bytesText(value)} free`
  return { text, name: 'free', value, unit: 'B', ...(isFull && { state: 'critical' }) }
}

export async function queue(flags: AdminFlags & { readonly client?: string }, io: Io): Promise<CheckMeasurement> {
  const { client: id } = flags
  if (id === undefined) {
    const samples = await scraped(flags, io)
    const value = valueOf(samples, 'godwit_queued_messages')
    return { text: `${plural(value, 'message')} queued`, name: 'queued', value, unit: '' }
  }
  const { queued } = await callAdmin(flags, io, api.sessions.showByPath, { id, node: flags.node })
  return { text: `${plural(queued, 'message')} queued for ${id}`, name: 'queued', value: queued, unit: '' }
}

export async function cert(flags: AdminFlags, io: Io): Promise<CheckMeasurement> {
  const name = 'godwit_certificate_expiry_timestamp_seconds'
  const expiries = (await scraped(flags, io)).filter((sample) => sample.name === name)
  const first = expiries.sort((a, b) => a.value - b.value)[0]
  if (!first) throw new CliError(Exit.notFound, 'this node has no certificates')
  const value = Math.floor((first.value * 1000 - Date.now()) / dayMs)
  const when = new Date(first.value * 1000).toISOString().slice(0, 10)
  const text = `the certificate of ${first.labels['listener'] ?? 'a listener'} ${value < 0 ? 'expired' : 'expires'} on ${when}`
  return { text, name: 'days', value, unit: 'd' }
}

export async function lag(flags: AdminFlags, io: Io): Promise<CheckMeasurement> {
  const value = valueOf(await scraped(flags, io), 'godwit_event_loop_delay_p99_seconds')
  const text = `the event loop delay was at most ${(value * 1000).toFixed(1)} ms for 99% of the last minute`
  return { text, name: 'delay', value, unit: 's' }
}

async function scraped(flags: AdminFlags, io: Io): Promise<readonly Sample[]> {
  const client = await AdminClient.of(flags, io.env)
  return samplesOf(await client.text(api.metrics.read, { node: flags.node }))
}

/** The sum over all labels. */
function valueOf(
  samples: readonly Sample[],
  name: string,
  missing = 'this node does not report the metric for this check',
): number {
  const found = samples.filter((sample) => sample.name === name)
  if (found.length === 0) throw new CliError(Exit.notFound, missing)
  return sum(found, ({ value }) => value)
}
