import { type Command, Option } from 'commander'
import { api } from '../../../admin/api/index.ts'
import type { OutputPreview, OutputSample } from '../../../admin/api/outputs.ts'
import { withSuggestion } from '../../../payloads/expressions/fields.ts'
import { noPublisher } from '../../../base/message/origin.ts'
import { type AdminFlags, callAdmin } from '../../support/admin/client.ts'
import { parsePosition, positionRule } from '../../support/destinations/position.ts'
import { integer, qos, topicName } from '../../support/flags.ts'
import { CliError, Exit, type Io, note, usageError } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { escapeControlsInLines, plural } from '../../support/text.ts'
import { outputCommand } from './command.ts'
import { sampleFlags, type SampleFlags, sampleOf } from './sample.ts'

interface TestFlags extends AdminFlags, SampleFlags {
  readonly topic?: string
  readonly qos?: OutputSample['qos']
  readonly retain?: true
  readonly client?: string
  readonly from?: string
  readonly limit?: number
}

const examples = [
  `readings --topic plant/7/telemetry --payload '{"temp":21.5}'`,
  'readings --topic plant/7/telemetry --payload-file sample.json --config godwit.yaml',
  'readings --from 10m --limit 3',
]

const help = `
With --topic it uses a sample message, and otherwise stored messages. With --topic and -c it reads the output from that
file, and no broker needs to run. The exit code is 1 if a message would become a dead letter.
The target is not contacted, so a missing column or a wrong password is not detected.`

export function testCommand(io: Io): Command {
  const command = outputCommand('test', 'print the rows or requests for messages, without sending them', ...examples)
  const stored = (flags: string, text: string): Option => new Option(flags, text).conflicts('topic')
  return sampleFlags(command.option('--topic <topic>', 'topic of a sample message, as clients write it', topicName))
    .option('--client <id>', 'client ID of the publisher')
    .option('--qos <level>', 'QoS of the message (default: 1)', qos)
    .option('--retain', 'the message has the retain flag')
    .addOption(
      stored('--from <position>', `first stored message (default: the next to send): ${positionRule}`).argParser(
        parsePosition,
      ),
    )
    .addOption(stored('--limit <count>', 'maximum number of stored messages (default: 10)').argParser(integer(1, 1000)))
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (name: string, flags: TestFlags) => {
      const answer = await previewOf(name, flags, io)
      if (flags.json) printRecord(io, answer)
      else print(answer, io)
      if (answer.messages.some(({ result }) => result === 'dead-letter')) throw new CliError(Exit.failure, '')
    })
}

async function previewOf(name: string, flags: TestFlags, io: Io): Promise<OutputPreview> {
  const { topic, config, node, from, limit, client = '', retain = false } = flags
  if (topic === undefined) {
    const needsTopic = ['payload', 'payloadFile', 'property', 'user', 'client', 'qos', 'retain']
    if (needsTopic.some((flag) => flag in flags)) throw usageError('specify --topic for a sample message')
    return callAdmin(flags, io, api.outputs.preview, { name, node, from, limit })
  }
  const defaults = { payload: '', encoding: 'utf8', ...noPublisher } as const
  const sample: OutputSample = { ...defaults, ...sampleOf(flags), topic, client, retain, qos: flags.qos ?? 1 }
  if (config === undefined) return callAdmin(flags, io, api.outputs.test, { ...sample, name, node })
  // The other commands need neither the configuration nor the code of the outputs.
  return (await import('./test-file.ts')).previewFromFile(config, name, sample, io)
}

function print({ messages, preview }: OutputPreview, io: Io): void {
  for (const text of preview) io.stdout.write(`${escapeControlsInLines(text).replace(/\n$/, '')}\n`)
  for (const { offset, topic, result, why = '', missingFields = [] } of messages) {
    const what = offset === undefined ? topic : `offset ${offset} (${topic})`
    for (const field of missingFields) note(io, `${what} has no ${withSuggestion(field)}`)
    if (result !== 'sent') note(io, `${what} would ${result === 'skipped' ? 'be skipped' : 'be a dead letter'}: ${why}`)
  }
  const sent = messages.filter(({ result }) => result === 'sent').length
  if (messages.length === 0)
    note(io, 'no messages are waiting; --from earliest shows those that were sent and are still stored')
  else note(io, `${sent} of ${plural(messages.length, 'message')} would be sent`)
}
