import { randomBytes } from 'node:crypto'
import { Option, type Command } from 'commander'
import type { QoS } from '../../base/message/topic.ts'
import { ClientCommand } from '../support/client/command.ts'
import { subscribeTo, withConnection } from '../support/client/connection.ts'
import { clientFlags, type ClientFlags } from '../support/client/flags.ts'
import type { ClientLink, Receive } from '../support/client/link.ts'
import { formatHelp, outputFlags, printerFor, type OutputFlags } from '../support/client/output.ts'
import { payloadFlags, singlePayload, stdinLines, type PayloadFlags } from '../support/client/payload.ts'
import { Publisher } from '../support/client/publisher.ts'
import { negotiatingSettings, publishTopic, quietly } from '../support/client/settings.ts'
import { decimal, qos, topicName } from '../support/flags.ts'
import { note, usageError, type Io } from '../support/io.ts'

interface RrFlags extends ClientFlags, OutputFlags, PayloadFlags {
  readonly topic?: string
  readonly qos: QoS
  readonly responseTopic?: string
  readonly wait?: number
  readonly latency?: true
}

/** `godwit rr`: sends a request and prints the answer, with mosquitto_rr's flags. */
export function rrCommand(io: Io): Command {
  const command = new ClientCommand('rr')
    .description('send a request and print the response, using the same options as mosquitto_rr')
    .usage('-t TOPIC -e TOPIC {-m TEXT | -f FILE | -l | -s | -n} [options]')
    .optionsGroup('Request:')
    .option('-t, --topic <topic>', 'topic to publish the request to', topicName)
    .option('-e, --response-topic <topic>', 'response topic to subscribe to', topicName)
  payloadFlags(command)
    .option('-q, --qos <qos>', 'QoS of the request and response: 0, 1 or 2', qos, 0)
    .option('-W, --wait <seconds>', 'time out after this long, with exit code 27', decimal(0.001, 2_000_000))
  outputFlags(command).option('--latency', 'print the round-trip time on stderr')
  // Flags of mosquitto_rr about retained messages, which are never answers here, and about several messages in flight.
  for (const flag of ['-R', '--retain-as-published', '--retain-handling <when>', '-M <count>'])
    command.addOption(new Option(flag).hideHelp())
  return clientFlags(command)
    .addHelpText('after', help)
    .action((flags: RrFlags) => quietly(flags, io, (ownIo) => request(flags, ownIo)))
}

const help = `
With mqttv5, the request carries the response topic and correlation data. Responses to other requests are ignored.
With mqttv311, the responder must know the response topic, and the first message on it is the response.

Example: godwit rr -t lamp/get -e lamp/answer -m state -W 5
${formatHelp}`

async function request(flags: RrFlags, io: Io): Promise<void> {
  const settings = await negotiatingSettings(flags, io.env, {
    name: 'rr',
    properties: ['connect', 'publish', 'subscribe', 'will', 'disconnect'],
  })
  const topic = publishTopic(flags.topic, settings)
  const { responseTopic } = flags
  if (responseTopic === undefined) throw usageError('specify a response topic: -e TOPIC')
  const payload = await singlePayload(flags, io)
  const print = printerFor(flags, io)

  /** The request that waits for its answer. */
  let pending: { readonly correlationData: Buffer; readonly answered: () => void } | undefined
  const receive: Receive = (name, packet) => {
    const correlationData = packet.properties?.correlationData
    // Retained messages are older than the request.
    if (!pending || packet.retain || (correlationData && !pending.correlationData.equals(correlationData))) return true
    io.stdout.write(print({ topic: name, payload: Buffer.from(packet.payload as Buffer), packet, at: new Date() }))
    pending.answered()
    pending = undefined
    return true
  }

  const sendRequest = async ({ client }: ClientLink, text: Buffer): Promise<void> => {
    const { publish } = settings.properties
    const correlationData = (publish?.['correlationData'] as Buffer | undefined) ?? randomBytes(16)
    const properties = client.options.protocolVersion === 5 ? { ...publish, responseTopic, correlationData } : undefined
    const answer = new Promise<void>((answered) => (pending = { correlationData, answered }))
    const publisher = new Publisher(client, { topic, qos: flags.qos, retain: false, properties }, 1)
    const start = performance.now()
    await publisher.send(text)
    await publisher.finished()
    await answer
    if (flags.latency) note(io, `latency: ${(performance.now() - start).toFixed(3)} ms`)
  }

  await withConnection(settings, io, { receive, reconnect: false, waitSeconds: flags.wait }, async (link, ended) => {
    const { subscribe } = settings.properties
    await subscribeTo(
      link.client,
      [{ filter: responseTopic, qos: flags.qos }],
      subscribe ? { properties: subscribe } : {},
      io,
    )
    if (payload) return sendRequest(link, payload)
    for await (const lines of stdinLines(io, ended)) for (const line of lines) await sendRequest(link, line)
  })
}
