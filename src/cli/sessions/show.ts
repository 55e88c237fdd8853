import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import type { SessionDetails, SubscriptionOptions } from '../../api/sessions.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { printJson, rowsText } from '../output.ts'
import type { Io } from '../io.ts'
import { bytesText, countText } from '../text.ts'

const help = `
Examples:
  godwit sessions show sensor-1
  godwit sessions show sensor-1 --tenant north --json`

/** `godwit sessions show CLIENT`. */
export function showCommand(io: Io): Command {
  return adminCommand('show', 'show one session with its connection, subscriptions, limits and last disconnects')
    .argument('<client>', 'client id')
    .option('--tenant <name>', 'tenant of the client')
    .option('--user <name>', 'user name; needed only when each user has client ids of its own')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (id: string, flags: AdminFlags & { readonly user?: string }) => {
      const { tenant, user, json } = flags
      const client = await AdminClient.of(flags, io.env)
      // In the body a client id can have any length.
      const session = await client.call(api.sessions.show, { id, tenant, user })
      if (json) return printJson(io, session)
      const columns = [
        { head: 'FIELD', plain: ([field]: FieldRow) => field },
        { head: 'VALUE', plain: ([, value]: FieldRow) => value },
      ]
      io.stdout.write(rowsText(rowsOf(session), columns, { headers: false }, io))
    })
}

type FieldRow = readonly [field: string, value: string]

function rowsOf(session: SessionDetails): readonly FieldRow[] {
  const { connection, will, limits, expirySeconds } = session
  const { messagesPerSecond, bytesPerSecond } = limits
  const rates = [
    ...(messagesPerSecond === undefined ? [] : [`${countText(messagesPerSecond)} messages/s`]),
    ...(bytesPerSecond === undefined ? [] : [`${bytesText(bytesPerSecond)}/s`]),
  ]
  const fields: readonly (readonly [string, string | undefined])[] = [
    ['client', session.client],
    ['state', `${session.state} since ${session.since}`],
    ['node', session.node],
    ['user', session.user],
    ['tenant', session.tenant],
    ['address', session.address],
    ['protocol', connection && `MQTT ${connection.protocol} over ${connection.transport}`],
    ['keep alive', connection && (connection.keepAliveSeconds > 0 ? `${connection.keepAliveSeconds} s` : 'off')],
    ['clean start', connection && (connection.cleanStart ? 'yes' : 'no')],
    ['expiry', expirySeconds === null ? 'never' : `${countText(expirySeconds)} s after a disconnect`],
    ['will', will && `${will.topic} (${[`QoS ${will.qos}`, ...(will.retain ? ['retained'] : [])].join(', ')})`],
    ['queued', `${countText(session.queued)} of ${countText(limits.queueMessages)}`],
    ['in flight', `${countText(session.inflight)} of ${countText(limits.inflight)}`],
    ['bytes', `${bytesText(session.bytes)} of ${bytesText(limits.queueBytes)}`],
    ['rate limit', rates.join(', ') || undefined],
    ['subscriptions', `${countText(session.subscriptions)} of ${countText(limits.subscriptions)}`],
    ...session.filters.map((one) => ['subscription', `${one.filter} (${optionsText(one)})`] as const),
    ...session.disconnects.map(({ at, address, reason }) => ['disconnect', `${at} ${address}: ${reason}`] as const),
  ]
  return fields.filter((field): field is FieldRow => field[1] !== undefined)
}

export function optionsText(options: Omit<SubscriptionOptions, 'filter'>): string {
  const { qos, noLocal, retainAsPublished, subscriptionId } = options
  return [
    `QoS ${qos}`,
    ...(noLocal ? ['no local'] : []),
    ...(retainAsPublished ? ['retain as published'] : []),
    ...(subscriptionId === undefined ? [] : [`id ${subscriptionId}`]),
  ].join(', ')
}
