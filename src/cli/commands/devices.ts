import { type Command, Option } from 'commander'
import { csvColumns } from '../../admin/api/device-csv.ts'
import { type DeviceItem, type DeviceOrder, deviceOrders } from '../../admin/api/devices.ts'
import { api } from '../../admin/api/index.ts'
import { AdminClient, adminCommand, callAdmin, type AdminFlags } from '../support/admin/client.ts'
import { type ListFlags, listFlags, showList } from '../support/admin/list.ts'
import { canAsk, confirm } from '../support/confirm.ts'
import { commandGroup } from '../support/flags.ts'
import { type Io, note, usageError, warner } from '../support/io.ts'
import { isForScreen, printFields, printJson, rowsText, type ShowFlags, showFlags } from '../support/output.ts'
import { escapeControls, plural } from '../support/text.ts'
import { explainChoice, filterFlags, type FilterFlags, filterOf } from './devices/filter.ts'
import {
  certificateColumn,
  countColumns,
  desiredColumns,
  detailRows,
  listColumns,
  summarySentence,
} from './devices/text.ts'

/** `godwit devices`: shows which devices report, which do not, and why. */
export function devicesCommand(io: Io): Command {
  return commandGroup('devices', 'show which devices are active, silent or refused, and why')
    .addCommand(listCommand(io))
    .addCommand(showCommand(io))
    .addCommand(summaryCommand(io))
    .addCommand(setCommand(io))
    .addCommand(removeCommand(io))
    .addCommand(revokeCommand(io))
}

const statesHelp = `
States:
  active      has published within devices.silentAfter, or is connected and has never published
  silent      has not published within that time, whether or not it is connected
  refused     its last connection attempt or all its messages were rejected, or it fails on every wake-up
  never-seen  the account exists but has never connected`

interface DeviceListFlags extends ListFlags, FilterFlags {
  readonly sort: DeviceOrder
  readonly descending?: true
}

/** `godwit devices ls`. */
function listCommand(io: Io): Command {
  return listFlags(filterFlags(adminCommand('ls', 'list devices with their state and why they are not reporting')))
    .addOption(new Option('--sort <field>', 'sort order').choices(deviceOrders).default('id'))
    .option('--descending', 'highest values first')
    .addHelpText('after', statesHelp)
    .action((flags: DeviceListFlags) => list(flags, io))
}

async function list(flags: DeviceListFlags, io: Io): Promise<void> {
  const query = { ...filterOf(flags), sort: flags.sort, descending: flags.descending }
  if (!flags.csv)
    return showList(api.devices.list, query, (items, how) => listText(items, { ...flags, ...how }, io), flags, io)
  // Each attribute is a column, so the first line depends on all pages.
  const devices: DeviceItem[] = []
  const collect = (items: readonly DeviceItem[]): string => {
    devices.push(...items)
    return ''
  }
  await showList(api.devices.list, query, collect, flags, io)
  io.stdout.write(rowsText(devices, csvColumns(devices), flags, io))
}

/** Scripts rely on the columns in a pipe, so there only a filter for certificates or desired values adds any. */
function listText(devices: readonly DeviceItem[], flags: DeviceListFlags, io: Io): string {
  const hasCertificates = isForScreen(flags, io)
    ? devices.some(({ certificateExpires }) => certificateExpires !== undefined)
    : (flags.certificateExpiring ?? flags.certificateExpiresWithin) !== undefined
  const hasDesired = (flags.drifted ?? flags.stuck ?? flags.change) !== undefined
  const more = [...(hasCertificates ? [certificateColumn] : []), ...(hasDesired ? desiredColumns : [])]
  return rowsText(devices, [...listColumns, ...more], flags, io)
}

interface SummaryFlags extends FilterFlags, ShowFlags {
  readonly by?: string
}

/** `godwit devices summary`. */
function summaryCommand(io: Io): Command {
  return showFlags(filterFlags(adminCommand('summary', 'count the devices in each state')))
    .option('--by <attribute>', 'break down the counts by this attribute, or by group or tenant')
    .addHelpText('after', statesHelp)
    .action((flags: SummaryFlags) => summarize(flags, io))
}

async function summarize(flags: SummaryFlags, io: Io): Promise<void> {
  const { by } = flags
  const filter = filterOf(flags)
  const summary = await callAdmin(flags, io, api.devices.summary, { ...filter, by })
  if (flags.json) return printJson(io, summary)
  for (const sentence of summary.incomplete ?? []) note(io, sentence)
  const isFiltered = Object.values(filter).some((value) => value !== undefined)
  const sentence = `${summarySentence(summary, isFiltered)}\n`
  if (by === undefined && !flags.csv) return void io.stdout.write(sentence)
  if (isForScreen(flags, io)) io.stdout.write(`${sentence}\n`)
  io.stdout.write(rowsText(summary.by ?? [{ ...summary, value: null }], countColumns(by), flags, io))
  if (summary.otherValues) note(io, `${plural(summary.otherValues, 'rarer value')} not shown`)
}

interface OneDeviceFlags extends AdminFlags {
  readonly user?: string
}

function oneDeviceCommand(name: string, description: string): Command {
  return adminCommand(name, description)
    .argument('<id>', 'device ID')
    .option('--user <name>', "user of the device, if several have this ID; '' for none")
    .option('--tenant <name>', "tenant of the device, if several have this ID; '' for none")
    .option('--json', 'print JSON')
}

/** `godwit devices show ID`. */
function showCommand(io: Io): Command {
  return oneDeviceCommand('show', 'show a device with its last disconnect, last rejection and suggested fix').action(
    async (id: string, flags: OneDeviceFlags) => {
      const { user, tenant } = flags
      const device = await callAdmin(flags, io, api.devices.show, { id, user, tenant }).catch(explainChoice)
      if (flags.json) return printJson(io, device)
      printFields(io, detailRows(device))
    },
  )
}

/** `godwit devices set ID NAME=VALUE…`. */
function setCommand(io: Io): Command {
  return oneDeviceCommand('set', 'set attributes of a device, leaving the others unchanged')
    .argument('<attributes...>', 'NAME=VALUE; NAME= removes the attribute')
    .action(async (id: string, pairs: readonly string[], flags: OneDeviceFlags) => {
      const { user, tenant } = flags
      const attributes = Object.fromEntries(pairs.map(attributeOf))
      const device = await callAdmin(flags, io, api.devices.set, { id, user, tenant, attributes }).catch(explainChoice)
      if (flags.json) return printJson(io, device)
      note(io, `${id} was changed`)
      for (const [name, value] of Object.entries(attributes))
        if (value === null && Object.hasOwn(device.attributes, name))
          note(io, `${name} is still ${device.attributes[name]}, inherited from its user, which has this attribute`)
    })
}

function attributeOf(pair: string): [name: string, value: string | null] {
  const at = pair.indexOf('=')
  if (at < 1) throw usageError(`"${escapeControls(pair)}" is not NAME=VALUE, such as site=north`)
  return [pair.slice(0, at), pair.slice(at + 1) || null]
}

const removeHelp = `
The device's session and user are kept. The device is listed again when it connects, or immediately if it is connected.
A device behind a gateway is listed again with its next report, which may come from another user.
A user without any device is listed as never-seen.`

/** `godwit devices rm ID`. */
function removeCommand(io: Io): Command {
  return oneDeviceCommand('rm', 'remove a device from the registry, with its timestamps and attributes')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', removeHelp)
    .action((id: string, flags: OneDeviceFlags) => remove(id, flags, io).catch(explainChoice))
}

async function remove(id: string, flags: OneDeviceFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const choice = { id, user: flags.user, tenant: flags.tenant }
  if (!flags.yes) {
    const { state, attributes } = await client.call(api.devices.show, choice)
    await confirm(io, `Forget ${id} (${state}, ${plural(Object.keys(attributes).length, 'attribute')})?`)
  }
  const removed = await client.call(api.devices.delete, choice)
  if (flags.json) return printJson(io, removed)
  if (removed.gateway)
    return note(io, `${id} was removed from the registry, and will belong to the next user that reports for it`)
  note(
    io,
    `${id} was removed from the registry${removed.connected ? ', but is listed again because it is connected' : ''}`,
  )
}

interface RevokeFlags extends OneDeviceFlags {
  readonly reason?: string
  readonly fingerprint?: string
}

const revokeHelp = `
The certificate is banned on all nodes, for any client ID and user, until "godwit bans rm --fingerprint" lifts the ban.
The device may be offline. Its password, if it has one, remains valid.
After a replacement or a renewal, choose the certificate with --fingerprint.
Revoke before "godwit devices rm", which removes the fingerprint from the registry.`

/** `godwit devices revoke ID`. */
function revokeCommand(io: Io): Command {
  return oneDeviceCommand('revoke', 'revoke the certificate that a device last used, and disconnect the device')
    .option('--reason <text>', 'shown in the list of bans')
    .option('--fingerprint <sha256>', 'which certificate to revoke, if the device may be using several')
    .option('--dry-run', 'only show the certificate and the warnings')
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', revokeHelp)
    .action((id: string, flags: RevokeFlags) => revoke(id, flags, io).catch(explainChoice))
}

async function revoke(id: string, flags: RevokeFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const { user, tenant, reason, dryRun } = flags
  const request = { id, user, tenant, reason, dryRun, fingerprint: flags.fingerprint }
  const asks = !flags.yes && !dryRun && canAsk(io)
  const planned = asks ? await client.call(api.devices.revoke, { ...request, dryRun: true }) : undefined
  const warn = warner(io)
  warn(planned?.warnings ?? [])
  if (planned) await confirm(io, `Revoke certificate ${planned.fingerprint} of ${id}?`)
  const result = await client.call(
    api.devices.revoke,
    planned ? { ...request, fingerprint: planned.fingerprint } : request,
  )
  if (flags.json) return printJson(io, result)
  const { fingerprint, nodes, warnings } = result
  const where = nodes.length > 1 ? ` on nodes ${nodes.join(', ')}` : ''
  note(io, `certificate ${fingerprint} of ${id} ${dryRun ? 'would be revoked' : `was revoked${where}`}`)
  if (!dryRun) note(io, `to undo this, run: godwit bans rm --fingerprint ${fingerprint}`)
  warn(warnings)
}
