import { setTimeout as sleep } from 'node:timers/promises'
import { Option, type Command } from 'commander'
import type { QoS } from '../../base/message/topic.ts'
import { ClientCommand } from '../support/client/command.ts'
import { withConnection } from '../support/client/connection.ts'
import { causeOf } from '../support/client/fault.ts'
import { clientFlags, type ClientFlags } from '../support/client/flags.ts'
import type { ClientLink } from '../support/client/link.ts'
import { payloadFlags, singlePayload, stdinLines, type PayloadFlags } from '../support/client/payload.ts'
import { Publisher } from '../support/client/publisher.ts'
import { negotiatingSettings, publishTopic, quietly } from '../support/client/settings.ts'
import { decimal, qos, topicName, integer } from '../support/flags.ts'
import { CliError, Exit, note, type Io } from '../support/io.ts'

interface PubFlags extends ClientFlags, PayloadFlags {
  readonly topic?: string
  readonly qos: QoS
  readonly retain?: true
  readonly maxInflight: number
  readonly repeat?: number
  readonly repeatDelay?: number
}

/** `godwit pub`: publishes to any broker, with mosquitto_pub's flags. */
export function pubCommand(io: Io): Command {
  const command = new ClientCommand('pub')
    .description('publish messages, using the same options as mosquitto_pub')
    .usage('-t TOPIC {-m TEXT | -f FILE | -l | -s | -n} [options]')
    .optionsGroup('Message:')
    .option('-t, --topic <topic>', 'topic to publish to', topicName)
  payloadFlags(command)
    .option('-q, --qos <qos>', 'QoS: 0, 1 or 2', qos, 0)
    .option('-r, --retain', 'publish as a retained message')
    // Mosquitto closes the connection of 3.x clients with more QoS 2 messages in flight.
    .option('-M, --max-inflight <count>', 'maximum in-flight messages (QoS 1 and 2)', integer(1, 65_535), 20)
    .addOption(
      new Option('--repeat <count>', 'number of times to publish the message')
        .argParser(integer(1, 4_294_967_295))
        .conflicts('stdinLine'),
    )
    .option('--repeat-delay <seconds>', 'delay between repetitions', decimal(0, 86_400))
  return clientFlags(command)
    .addHelpText('after', help)
    .action((flags: PubFlags) => quietly(flags, io, (ownIo) => publish(flags, ownIo)))
}

const help = `
The exit code is 0 when every message was sent (QoS 0) or acknowledged (QoS 1 and 2), and 5 if the broker rejected one.
A broker reports a denied topic only with MQTT 5 and QoS 1 or 2.`

async function publish(flags: PubFlags, io: Io): Promise<void> {
  const settings = await negotiatingSettings(flags, io.env, {
    name: 'pub',
    properties: ['connect', 'publish', 'will', 'disconnect'],
  })
  const topic = publishTopic(flags.topic, settings)
  const payload = await singlePayload(flags, io)

  let publisher: Publisher | undefined
  const send = async ({ client }: ClientLink, ended: AbortSignal): Promise<void> => {
    const { retain = false, maxInflight } = flags
    const publication = { topic, qos: flags.qos, retain, properties: settings.properties.publish }
    publisher = new Publisher(client, publication, maxInflight)
    await (payload ? sendRepeatedly(publisher, payload, flags, ended) : sendLines(publisher, stdinLines(io, ended)))
  }
  const closeFault = await withConnection(settings, io, { reconnect: false }, send).catch((error: unknown) => {
    const how = flags.qos === 0 ? 'sent' : 'acknowledged'
    if (flags.stdinLine && publisher) note(io, `${publisher.done} messages were ${how} before this:`)
    const hint = error instanceof CliError && error.exit === Exit.failure ? publisher?.sizeHint : undefined
    throw hint ? new CliError(Exit.failure, `${(error as Error).message}${hint}`) : error
  })
  // Without acknowledgements, only a reset shows that the broker closed the connection.
  if (closeFault && flags.qos === 0) {
    throw new CliError(Exit.failure, `the broker closed the connection before reading all data: ${causeOf(closeFault)}`)
  }
}

async function sendRepeatedly(
  publisher: Publisher,
  payload: Buffer,
  flags: PubFlags,
  ended: AbortSignal,
): Promise<void> {
  const { repeat = 1, repeatDelay = 0 } = flags
  for (let count = 0; count < repeat; count++) {
    if (count > 0 && repeatDelay > 0) await sleep(repeatDelay * 1000, undefined, { signal: ended })
    await publisher.send(payload)
  }
  await publisher.finished()
}

async function sendLines(publisher: Publisher, batches: AsyncIterable<readonly Buffer[]>): Promise<void> {
  for await (const lines of batches) {
    for (const line of lines) {
      const full = publisher.send(line)
      if (full) await full
    }
  }
  await publisher.finished()
}
