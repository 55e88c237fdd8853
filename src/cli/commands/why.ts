import type { Command } from 'commander'
import type { Explanation } from '../../admin/methods.ts'
import type { Check } from '../../admin/api/diagnostics.ts'
import { api, type InputOf } from '../../admin/api/index.ts'
import { type Verdict, verdictOf } from '../../admin/api/verdict.ts'
import type { QoS } from '../../base/message/topic.ts'
import { missingExpiry } from '../../mqtt/session-expiry.ts'
import { AdminClient, adminCommand, type AdminFlags, AdminRefusal, callAdmin } from '../support/admin/client.ts'
import { integer, qos, topicName } from '../support/flags.ts'
import { CliError, Exit, type Io, note, usageError } from '../support/io.ts'
import { sampleFlags, type SampleFlags, sampleOf } from './outputs/sample.ts'
import { jsonLine, printJson, rowsText } from '../support/output.ts'
import { clockText, escapeControls } from '../support/text.ts'
import { table, widthOf } from '../support/table.ts'

interface WhyFlags extends AdminFlags, SampleFlags {
  readonly outputs?: string
  readonly qos: QoS
  readonly retain?: true
  readonly size: number
  readonly from?: string
}

type NodeExplanation = Pick<Explanation, 'checks' | 'recent'> & {
  readonly node?: string | undefined
  readonly rewrittenTo?: string | undefined
}

const help = `
Runs the same checks as a real delivery, in the same order. The last line is the answer:
  yes: at once        the client receives the message now
  queued: …           the client receives it later; shows what it is waiting for
  no: …               the client does not receive it; shows what to change
Nothing is published. The exit code is 0 for every answer, and 4 if the client or the publisher has no session.

With --outputs, it prints such an answer for each output and bridge instead. Only then do the payload, the properties
and the user count.`

/** `godwit why`: explains whether a client gets the messages on a topic. */
export function whyCommand(io: Io): Command {
  const command = adminCommand('why', 'explain whether a client or an output receives the messages on a topic')
    .argument('[client]', 'client ID of the subscriber')
    .argument('[topic]', 'topic of the message, as clients write it', topicName)
    .option('--qos <level>', 'QoS of the message', qos, 1)
    .option('--retain', 'the message has the retain flag')
    .option('--size <bytes>', 'payload size', integer(0, 268_435_455), 0)
    .option('--from <client>', 'publisher client ID, to check its publish permissions')
    .option('--tenant <name>', 'tenant of the clients')
    .option('--outputs <topic>', 'explain which outputs and bridges forward a message on this topic', topicName)
  return sampleFlags(command)
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (client: string | undefined, topic: string | undefined, flags: WhyFlags) => {
      const { from, tenant, retain = false, size, outputs } = flags
      if (outputs !== undefined && client === undefined)
        return explainOutputs(
          { ...sampleOf(flags), topic: outputs, tenant, qos: flags.qos, retain, client: from },
          flags,
          io,
        )
      if (outputs !== undefined || client === undefined || topic === undefined)
        throw usageError('specify a client and a topic, or --outputs with a topic')
      const message = { topic, tenant, qos: flags.qos, retain, size, from }
      const admin = await AdminClient.of(flags, io.env)
      const publisher =
        from === undefined
          ? undefined
          : await explanationOf(admin.call(api.diagnostics.whyPublisher, { ...message, from }), from)
      const explainDelivery = (published: string): Promise<NodeExplanation> =>
        explanationOf(admin.call(api.diagnostics.why, { client, ...message, topic: published }), client)
      let subscriber = await explainDelivery(topic)
      // Only the publisher's node knows which rules apply to it.
      if (publisher?.rewrittenTo !== undefined && publisher.node !== subscriber.node)
        subscriber = await explainDelivery(publisher.rewrittenTo)
      const hasLostSession = subscriber.node === undefined && (await endedWithoutExpiry(admin, client, tenant))
      const checks = [...(publisher?.checks ?? []), ...(hasLostSession ? [endedSession] : subscriber.checks)]
      const { node, recent } = subscriber
      const verdict = verdictOf(checks)
      const answer = { schemaVersion: 1, client, ...message, node, ...verdict, checks, recent }
      io.stdout.write(flags.json ? jsonLine(answer) : textOf({ node, checks, recent }, verdict, io))
      if (node === undefined || (publisher && publisher.node === undefined)) throw new CliError(Exit.notFound, '')
    })
}

/** `godwit why --outputs`: a line for each output and bridge. */
async function explainOutputs(message: InputOf<typeof api.outputs.why>, flags: AdminFlags, io: Io): Promise<void> {
  const answer = await callAdmin(flags, io, api.outputs.why, message)
  if (flags.json) return printJson(io, answer)
  io.stdout.write(rowsText(answer.outputs, ['name', 'answer', 'text', 'node'], { headers: false }, io))
  if (answer.outputs.length === 0) note(io, 'no output or bridge is configured')
  for (const node of answer.unreachable ?? []) note(io, `node ${node} is not responding`)
}

/** A missing session is reported as a failed check, not as an error. */
async function explanationOf(
  request: Promise<Omit<NodeExplanation, 'recent'> & Partial<NodeExplanation>>,
  client: string,
): Promise<NodeExplanation> {
  try {
    const { recent = [], ...answer } = await request
    return { ...answer, recent }
  } catch (error) {
    if (!(error instanceof AdminRefusal) || error.error !== 'no-such-session') throw error
    const missing = `${client} has no session`
    const change = `connect it, or specify its gateway if it has one; "godwit events --client ${client}" shows rejected attempts`
    return { checks: [{ check: 'session', result: 'no', found: missing, change }], recent: [] }
  }
}

const endedSession: Check = {
  check: 'session',
  result: 'no',
  found: missingExpiry.detail,
  change: missingExpiry.remedy,
}

/** Recent events also cover clients outside the device registry, and the registry also covers older disconnects. */
async function endedWithoutExpiry(admin: AdminClient, client: string, tenant: string | undefined): Promise<boolean> {
  const { nodes } = await admin.call(api.events.list, { client, type: 'disconnected' })
  const events = nodes.flatMap((node) => node.events).sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
  const last = events.findLast((event) => tenant === undefined || event.tenant === tenant)
  if (last?.detail === missingExpiry.detail) return true
  const { items } = await admin.call(api.devices.list, { id: client, tenant })
  return items.some((device) => device.client === client && device.missingExpiry)
}

function textOf({ node, checks, recent }: NodeExplanation, { answer, text }: Verdict, { stdout }: Io): string {
  if (!stdout.isTTY) {
    const rows = [
      ...checks.map(({ check, result, found: what, change = '' }) => [check, result, what, change]),
      ...recent.map(({ state, text: what, at = '' }) => ['recent', state, what, at]),
      ['answer', answer, text, node ?? ''],
    ]
    return rows.map((row) => `${row.map(escapeControls).join('\t')}\n`).join('')
  }
  const rows = checks.map(({ check, result, found: what }) => [
    check,
    result === 'ok' ? '' : result,
    escapeControls(what),
  ])
  const earlier = recent.map(({ state, text: what, at }) => {
    return ['', at === undefined ? '' : clockText(at), state, escapeControls(what)]
  })
  const where = node === undefined || node === 'alone' ? '' : `on node ${escapeControls(node)}\n`
  const past =
    earlier.length === 0 ? '' : `\nrecent messages on this topic:\n${table(earlier, { width: widthOf(stdout) })}`
  return `${where}${table(rows, { width: widthOf(stdout) })}${past}\n${escapeControls(text)}\n`
}
