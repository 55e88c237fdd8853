import { parseJson } from '../../../base/util/attempt.ts'
import { type Command, Option } from 'commander'
import { z } from 'zod'
import { api } from '../../../admin/api/index.ts'
import {
  definitionSchemas,
  plainSettings,
  settingShapes,
  type DestinationKind,
} from '../../../admin/api/destination-settings.ts'
import { flagName, unitOfKey } from '../../../admin/api/units.ts'
import { filterWarnings } from '../../../node/config/filter-warnings.ts'
import { AdminClient, type AdminFlags, AdminRefusal } from '../admin/client.ts'
import { warnOfUnknownTenant } from '../admin/unknown-tenant.ts'
import { note, usageError, type Io, warn } from '../io.ts'
import { escapeControls, plural } from '../text.ts'
import { destinationCommand } from './command.ts'

type AddDestinationFlags = AdminFlags &
  Readonly<Record<string, unknown>> & { readonly unset?: readonly string[]; readonly deleteMessages?: true }

const examples = {
  queue: ["jobs --filter 'job/#' --ack-seconds 120", 'jobs --max-bytes 2G --unset max-messages'],
  stream: ["history --filter 'log/#' --max-age 7d", 'history --node b'],
}

const placeholders: Readonly<Record<string, string>> = {
  maxBytes: 'size',
  maxAge: 'time',
  node: 'name',
  overflow: 'policy',
}

/** `godwit queues add` and `godwit streams add`, with a flag for each setting. */
export function addCommand(kind: DestinationKind, io: Io): Command {
  const command = destinationCommand(kind, 'add', `create a ${kind}, or change the given settings`, ...examples[kind])
  const shape: Readonly<Record<string, z.ZodType>> = settingShapes[kind]
  for (const [key, field] of Object.entries(shape))
    for (const option of optionsOf(key, field)) command.addOption(option)
  const unset = new Option('--unset <setting...>', 'reset settings to their defaults')
  return command
    .addOption(unset.choices(Object.keys(shape).map(flagName)))
    .option('--delete-messages', 'accept lower limits that delete stored messages')
    .action((name: string, flags: AddDestinationFlags) => add(kind, name, flags, io))
}

async function add(kind: DestinationKind, name: string, flags: AddDestinationFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const routes = api[`${kind}s`]
  const before = await client.call(routes.show, { name }).catch((error: unknown) => {
    if (error instanceof AdminRefusal && error.error === `no-such-${kind}`) return undefined
    throw error
  })
  const kept = (key: string): unknown => (flags.unset?.includes(flagName(key)) ? undefined : before?.settings[key])
  const settings = Object.fromEntries(Object.keys(settingShapes[kind]).map((key) => [key, flags[key] ?? kept(key)]))
  const issue = definitionSchemas[kind].safeParse(settings).error?.issues[0]
  if (issue) throw usageError(`--${flagName(String(issue.path[0]))}: ${escapeControls(issue.message)}`)
  for (const [[, , key], warning] of filterWarnings({ [`${kind}s`]: { settings } }, 'repeat the flag'))
    warn(io, `--${String(key)}: ${warning}`)
  const {
    name: stored,
    node,
    state,
    partitions,
    deletedMessages,
  } = await client.call(routes.set, { ...plainSettings(settings), name, deleteMessages: flags.deleteMessages })
  if (deletedMessages) note(io, `the new settings delete about ${plural(deletedMessages, 'message')}`)
  const [ownName, tenant] = stored.split('@')
  await warnOfUnknownTenant(client, tenant, io)
  if (state === 'pending')
    return note(io, `${kind} ${name} is waiting for a majority of the nodes; its messages are kept in the meantime`)
  note(io, `${kind} ${name} was ${before ? 'changed' : 'created'}; consumers subscribe to $${kind}/${ownName}`)
  // A queue that a client has created has this policy, although no operator has chosen it.
  if (kind === 'queue' && !before?.amqp && flags.overflow === undefined && settings.overflow === 'drop-oldest')
    note(io, 'it still drops its oldest messages when it is full; --unset overflow max-bytes restores the defaults')
  if (before && !partitions && before.node !== node)
    note(io, `new messages go to node ${node}; the earlier ones stay on ${before.node}`)
  else if (typeof settings.node === 'string' && settings.node !== node)
    note(io, `it is moving with its messages from node ${node} to ${settings.node}`)
}

/** Without defaults for commander, because a flag that is left out keeps the current value. */
function optionsOf(key: string, field: z.ZodType): readonly Option[] {
  if (key === 'filter')
    return [
      new Option(
        '--filter <filter>',
        'collect messages that match this filter; may be repeated, or given as {"topic":…,"match":{…}}',
      ).argParser(withFilter),
    ]
  const { type, description = '', default: preset, enum: choices } = z.toJSONSchema(field, { io: 'input' })
  const name = flagName(key)
  const sentence = description
    .replaceAll('`', '')
    .replace(/^./, (first) => first.toLowerCase())
    .replace(/\.$/, '')
  const text = preset === undefined ? sentence : `${sentence} (default: ${JSON.stringify(preset)})`
  if (type === 'boolean') return [new Option(`--${name}`, text), new Option(`--no-${name}`, `turns --${name} off`)]
  if (type === 'integer') return [new Option(`--${name} <number>`, text).argParser((given) => Number(given || NaN))]
  const placeholder = unitOfKey(key) === 'seconds' ? 'time' : (placeholders[key] ?? name)
  const option = new Option(`--${name} <${placeholder}>`, text)
  return [choices ? option.choices(choices.map(String)) : option]
}

/** One filter stays a text, because a list gives the destination partitions. */
function withFilter(text: string, before: unknown): unknown {
  const isObject = text.startsWith('{"')
  return before === undefined && !isObject ? text : [before ?? [], isObject ? parseJson(text) : text].flat()
}
