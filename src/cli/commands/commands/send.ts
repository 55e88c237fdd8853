import { setTimeout as sleep } from 'node:timers/promises'
import { type Command, Option } from 'commander'
import type { CommandItem, CommandPreview, RecipientItem, SentCommand } from '../../../admin/api/commands.ts'
import { api, type InputOf } from '../../../admin/api/index.ts'
import { commandLimits } from '../../../fleet/commands/states.ts'
import { AdminClient, adminCommand, AdminRefusal } from '../../support/admin/client.ts'
import { type PayloadFlags, payloadFlags, wholePayload } from '../../support/client/payload.ts'
import { canAsk, confirm } from '../../support/confirm.ts'
import { duration, integer } from '../../support/flags.ts'
import { CliError, Exit, interruptible, type Io, note, usageError, warner } from '../../support/io.ts'
import { printJson } from '../../support/output.ts'
import { Progress } from '../../support/progress.ts'
import { bytesText, countText, escapeControls, escapeControlsInLines, plural } from '../../support/text.ts'
import { emptyValueWarnings, type FilterFlags, filterFlags, filterOf, withChoiceFlags } from '../devices/filter.ts'
import { progressText, reasonLines, statusText } from './text.ts'
import { flagName } from '../../../admin/api/units.ts'

type SendRequest = InputOf<typeof api.commands.send>

/** The fields of a request that have a flag of the same name. */
const settings = [
  'name',
  'topic',
  'expires',
  'answerTopic',
  'anyAnswer',
  'answerIf',
  'succeedsIf',
  'failsIf',
  'answerWithin',
  'stopAfterFailures',
  'maxInProgress',
] as const
type Settings = Pick<SendRequest, (typeof settings)[number]>

interface SendFlags
  extends FilterFlags, PayloadFlags, Settings, Pick<SendRequest['to'], 'all' | 'failedIn' | 'remainingIn'> {
  readonly answer?: true
  readonly rate?: number
  readonly key?: string
  readonly wait?: true
}

const help = `
The command targets the devices that currently match all conditions. It waits until each device is connected and has
subscribed to the topic. The command ID is printed. On a terminal, you are asked for confirmation first, unless you
list the devices by ID.

With --remaining-in, or --failed-in on the same topic, the command inherits the original's response options, limits and
expiry, unless you specify them.

With --wait, the outcome is printed instead, or the response if there is only one device. The exit code is 0 only if all
devices have acknowledged the command, or have responded if a response is expected. A device that subscribes with QoS 0
or is behind a gateway or bridge cannot acknowledge. The exit code is also 1 if devices are missing from the selection.
Ctrl-C ends the wait, but not the command.`

/** `godwit commands send`. */
export function sendCommand(io: Io): Command {
  const command = adminCommand('send', 'send a command to devices')
    .argument('[devices...]', 'device IDs')
    .optionsGroup('Devices:')
  filterFlags(command)
    .option(
      '--failed-in <id>',
      'only devices on which this command failed, unless a retry has succeeded or is in progress',
    )
    .option(
      '--remaining-in <id>',
      'only the devices that neither this command nor a continuation has reached or will reach; with --failed-in, both sets',
    )
    .option('--all', 'all devices')
    .optionsGroup('Command:')
    .option('--name <name>', 'a unique name, which you can use instead of the ID')
    .requiredOption(
      '-t, --topic <topic>',
      "%u stands for the user, %c for the client ID, and %d for the device: 'devices/%u/set'",
    )
  return payloadFlags(command, false)
    .option(
      '--expires <time>',
      'how long the command waits for a device (default: 1d)',
      duration(commandLimits.expiresSeconds / 86_400),
    )
    .option('--answer', 'expect a response with MQTT 5 correlation data')
    .option(
      '--answer-topic <topic>',
      'expect a response on this topic (works with MQTT 3.1.1); may contain %u, %c, %d, + and #; requires --answer-if or --any-answer',
    )
    .option('--answer-if <expression>', "only a matching message counts as the response: 'payload.id == 7'")
    .option('--any-answer', 'any message on the answer topic counts; only if devices never publish there unasked')
    .option(
      '--succeeds-if <expression>',
      "a matching response means success; without --fails-if, any other is a failure: 'payload.ok'",
    )
    .option(
      '--fails-if <expression>',
      "a matching response means failure; one that matches neither expression is a progress report: 'has(payload.error)'",
    )
    .option(
      '--answer-within <time>',
      'response timeout, counted from the acknowledgement; a device that does not acknowledge within this time counts toward --stop-after-failures until it does',
      duration(commandLimits.expiresSeconds / 86_400),
    )
    .option(
      '--stop-after-failures <devices>',
      'failure limit, such as 3 or 5%; requires an expected response; it is also the size of the first rollout stage, and each later stage doubles',
    )
    .option(
      '--max-in-progress <devices>',
      'maximum number of devices in one stage; requires an expected response',
      integer(1, 10_000_000),
    )
    .addOption(new Option('--rate <devices>', 'rate limit, in devices per minute').argParser(integer(1, 10_000_000)))
    .option('--key <text>', 'idempotency key: repeating the call with this key does not send the command again')
    .option('--dry-run', 'run all checks and count the recipients, but send nothing')
    .option('--yes', 'do not ask for confirmation on a terminal')
    .optionsGroup('Output:')
    .option('--wait', 'wait until the command has finished')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action((ids: readonly string[], flags: SendFlags) => send(ids, flags, io))
}

async function send(ids: readonly string[], flags: SendFlags, io: Io): Promise<void> {
  const asks = ids.length === 0 && !flags.yes && !flags.dryRun && canAsk(io)
  if (asks && flags.stdinFile) throw usageError('-s reads stdin to the end, so confirmation is not possible: add --yes')
  const request = await requestOf(ids, flags, io)
  const client = await AdminClient.of(flags, io.env)
  for (const text of emptyValueWarnings(flags)) note(io, `warning: ${text}`)
  // Both the preview and the command have the warnings.
  const warn = warner(io)
  if (flags.dryRun || asks) {
    const preview = await client.call(api.commands.preview, request, Infinity).catch(explainRefusal)
    warn([...preview.warnings, ...preview.incomplete])
    const { total, repeats } = preview
    if (total === 0) throw new CliError(Exit.refused, 'no device matches')
    if (flags.dryRun && flags.json) return printJson(io, preview)
    if (flags.dryRun && repeats)
      return void io.stdout.write(`would send nothing: command ${repeats} was already accepted with this key\n`)
    if (flags.dryRun) return void io.stdout.write(`would send the command to ${recipientsText(preview)}\n`)
    if (!repeats) await confirm(io, `Send the command to ${recipientsText(preview)}?`)
  }
  const sent = await client.call(api.commands.send, request, Infinity).catch(explainRefusal)
  const { id, total, repeated } = sent
  const what = repeated ? 'was already accepted with this key' : 'was accepted'
  note(io, `command ${id} ${what} for ${plural(total, 'device')}`)
  if (flags.answer && flags.answerTopic === undefined)
    note(io, 'only MQTT 5 devices can respond; MQTT 3.1.1 devices need --answer-topic')
  warn([...sent.warnings, ...sent.incomplete])
  if (flags.wait)
    return report(client, { ...sent, ...(await untilFinished(client, sent, io)), warnings: sent.warnings }, flags, io)
  if (flags.json) printJson(io, sent)
  else io.stdout.write(`${id}\n`)
}

/** `500 devices (480 connected), such as pump-1 on devices/pump-1/set`. */
function recipientsText({ total, connected, example }: CommandPreview): string {
  const counts = `${plural(total, 'device')} (${countText(connected)} connected)`
  return example ? escapeControls(`${counts}, such as ${example.id} on ${example.topic}`) : counts
}

/** @throws CliError */
async function requestOf(ids: readonly string[], flags: SendFlags, io: Io): Promise<SendRequest> {
  const { all, failedIn, remainingIn, answer, rate: devicesPerMinute, key: idempotencyKey } = flags
  const to = { ...filterOf(flags), devices: ids.length > 0 ? ids : undefined, failedIn, remainingIn, all }
  if (Object.values(to).every((value) => value === undefined))
    throw usageError('select devices by ID, with conditions such as --group, or with --all')
  if (all && ids.length > 0) throw usageError('specify either device IDs or --all')
  const bytes = await wholePayload(flags, io)
  if (bytes === undefined) throw usageError('specify a message: -m TEXT, -f FILE, -s (all of stdin) or -n (nothing)')
  if (bytes.length > commandLimits.payloadBytes)
    throw usageError(
      `the message is ${bytes.length} bytes, but the limit for a command is ${commandLimits.payloadBytes}`,
    )
  const payload = bytes.toString('base64')
  const given = Object.fromEntries(settings.map((field) => [field, flags[field]])) as Settings
  return { ...given, to, payload, encoding: 'base64', answer, devicesPerMinute, idempotencyKey }
}

const flagsByField: ReadonlyMap<string, string> = new Map([
  ['to', ''],
  ['to.devices', ''],
  ['to.failedIn', '--failed-in: '],
  ['to.remainingIn', '--remaining-in: '],
  ['to.where', '--where: '],
  ...settings.map((field) => [field, `--${flagName(field)}: `] as const),
  ['devicesPerMinute', '--rate: '],
  ['idempotencyKey', '--key: '],
])

/** Names flags in place of the fields of the request. @throws CliError */
function explainRefusal(error: unknown): never {
  if (error instanceof AdminRefusal)
    error.message = withChoiceFlags(error).replace(
      /^([a-zA-Z.]+?)(?:\.\d+)?: /,
      (found, field: string) => flagsByField.get(field) ?? found,
    )
  throw error
}

/** The pause between two requests doubles, so that a quick answer is shown at once. */
const pollMs = { first: 20, last: 500 }

/** Asks repeatedly, because a command may take days. @throws CliError, also at Ctrl-C */
async function untilFinished(client: AdminClient, sent: CommandItem, io: Io): Promise<CommandItem> {
  const { id } = sent
  const stop = new AbortController()
  using progress = new Progress(io)
  const poll = async (): Promise<CommandItem> => {
    let command = sent
    for (let ms = pollMs.first; !command.finished; ms = Math.min(2 * ms, pollMs.last)) {
      if (io.stderr.isTTY && !stop.signal.aborted) progress.show(() => progressText(command))
      await sleep(ms, undefined, { signal: stop.signal })
      command = await client.call(api.commands.show, { id })
    }
    return command
  }
  try {
    return await interruptible(io, poll())
  } catch (error) {
    progress.end()
    note(io, `stopped waiting, but the command continues: see ${io.invocation} commands show ${id}`)
    throw error
  } finally {
    stop.abort()
  }
}

/** Prints the outcome of a finished command. @throws CliError unless it has succeeded for all devices */
async function report(client: AdminClient, command: SentCommand, flags: SendFlags, io: Io): Promise<void> {
  const { id, total, results } = command
  const hasAnswer = total === 1 && command.states.answered === 1
  const devices = flags.json || hasAnswer ? (await client.call(api.commands.devices, { id })).items : []
  const answer = devices[0]?.answer
  if (flags.json) printJson(io, { ...command, devices })
  else if (answer) printAnswer(answer, io)
  else io.stdout.write(`${statusText(command)}\n`)
  for (const sentence of command.incomplete) note(io, `warning: ${sentence}`)
  if (results.succeeded === total) {
    if (command.isMissingDevices)
      throw new CliError(Exit.failure, 'all recipients have succeeded, but the selection is incomplete')
    return
  }
  for (const line of reasonLines(command)) note(io, line)
  if (command.stopped && command.resumable)
    note(io, `the command stopped automatically; to resume it, run ${io.invocation} commands resume ${id}`)
  else if (command.stopped)
    note(io, `the command stopped automatically; --remaining-in ${id} selects the devices that did not receive it`)
  const why = results.failed > 0 ? failureText(command, `${io.invocation} commands show ${id}`) : doubtText(command)
  throw new CliError(Exit.failure, why)
}

/** Why the outcome is not confirmed, although no device has failed. */
function doubtText({ reasons, results }: CommandItem): string {
  const { restored, 'ambiguous-answer': ambiguous, 'nameless-client': nameless } = reasons
  const behindGateways = reasons['gateway-acknowledged']
  if (restored) return `the outcome for ${plural(restored, 'device')} is unknown after a restore`
  if (ambiguous)
    return `the response of ${plural(ambiguous, 'device')} may be older than the command, or belong to another command: include an ID in the command, and test it with --answer-if`
  if (nameless)
    return `the delivery to ${plural(nameless, 'device')} without a fixed client ID is not confirmed: if each user is one device, set devices.identifyBy: user; otherwise give each device a fixed client ID`
  if (behindGateways)
    return `the delivery to ${plural(behindGateways, 'device')} behind a gateway is not confirmed: use --answer-topic`
  return `the delivery to ${plural(results.unconfirmed, 'device')} is not confirmed: a QoS 0 subscriber cannot acknowledge a command; subscribe with QoS 1, or use --answer-topic`
}

/** @param show the command line that shows the command */
function failureText({ statuses }: CommandItem, show: string): string {
  const { failed, 'not-sent': notSent } = statuses
  if (failed === 0) return `the command was not sent to ${plural(notSent, 'device')}: see ${show} --status not-sent`
  const others = notSent > 0 ? `, and was not sent to ${countText(notSent)}` : ''
  return `the command failed for ${plural(failed, 'device')}${others}: see ${show} --status failed`
}

/** A pipe gets the bytes as they are, and a line feed after a text. */
function printAnswer({ payload, encoding, isCut }: NonNullable<RecipientItem['answer']>, io: Io): void {
  if (io.stdout.isTTY)
    io.stdout.write(`${encoding === 'utf8' ? escapeControlsInLines(payload) : `base64:${payload}`}\n`)
  else io.stdout.write(encoding === 'utf8' ? `${payload}\n` : Buffer.from(payload, encoding))
  if (isCut) note(io, `the response was truncated to ${bytesText(commandLimits.answerBytes)}`)
}
