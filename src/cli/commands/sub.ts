import { Option, type Command } from 'commander'
import { ClientCommand } from '../support/client/command.ts'
import { subscribeTo, withConnection, type WantedSubscription } from '../support/client/connection.ts'
import { codeOf, reasonWords } from '../support/client/fault.ts'
import { clientFlags, type ClientFlags } from '../support/client/flags.ts'
import { Inbox, type InboxFlags } from '../support/client/inbox.ts'
import type { ClientLink } from '../support/client/link.ts'
import {
  formatHelp,
  outputFlags,
  printerFor,
  watchPrinter,
  type OutputFlags,
  type Printer,
} from '../support/client/output.ts'
import { askingForMarkers, AwaitedMarkers } from '../support/client/retained-end.ts'
import { negotiatingSettings, quietly, type ClientSettings } from '../support/client/settings.ts'
import { decimal, integer, qos, repeatedly, topicFilter } from '../support/flags.ts'
import { usageError, type Io, note } from '../support/io.ts'
import { consumes } from '../../destinations/address.ts'
import type { QoS } from '../../base/message/topic.ts'
import type { DecodeFlags } from '../support/client/decoding.ts'

interface SubFlags extends ClientFlags, OutputFlags, InboxFlags, DecodeFlags {
  readonly topic?: readonly string[]
  readonly unsubscribe?: readonly string[]
  readonly wait?: number
  readonly retainAsPublished?: true
  readonly retainHandling?: keyof typeof retainHandling
  readonly maxInflight?: number
  readonly watch?: true
  readonly messageRate?: true
  readonly exitAfterSubscribe?: true
}

/** The values of MQTT 5.0, 3.8.3.1. */
const retainHandling = { always: 0, new: 1, never: 2 } as const

/** `godwit sub`: shows the messages of any broker, with mosquitto_sub's flags. */
export function subCommand(io: Io): Command {
  const filters = repeatedly(topicFilter)
  const command = new ClientCommand('sub')
    .description('subscribe and print messages, using the same options as mosquitto_sub')
    .usage('-t FILTER [options]')
    .optionsGroup('Messages:')
    .option('-t, --topic <filter>', 'topic filter to subscribe to; may be repeated', filters)
    .option('-T, --filter-out <filter>', 'topic filter for messages to hide; may be repeated', filters)
    .option(
      '-U, --unsubscribe <filter>',
      'topic filter to unsubscribe from, in a session kept with -c; may be repeated',
      filters,
    )
    .option('-q, --qos <qos>', 'QoS: 0, 1 or 2 (default: 0; queues and consumer groups: 1)', qos)
    .option('-R, --no-stale', 'do not show retained messages')
    .option('--retained-only', 'show only retained messages; exit at their end marker or any other message')
    .option('--remove-retained', 'delete each retained message received from the broker')
    .option('--retain-as-published', 'show the retain flag as the publisher set it (mqttv5)')
    .addOption(
      new Option('--retain-handling <when>', 'when to get retained messages (mqttv5)').choices(
        Object.keys(retainHandling),
      ),
    )
    .option(
      '-M, --max-inflight <count>',
      'maximum in-flight messages from the broker (Receive Maximum; mqttv5)',
      integer(1, 65_535),
    )
    .option('--random-filter <percent>', 'show only this percentage of the messages, chosen at random', decimal(0, 100))
  outputFlags(command)
    .addOption(
      new Option('--decode <format>', 'show binary payloads as JSON').choices(['sparkplug', 'protobuf', 'cbor']),
    )
    .option('--schema <file>', 'the .proto file, for --decode protobuf')
    .option('--type <name>', 'message type in that file, including its package')
    .option('-w, --watch', 'on a terminal, show the latest message for each topic on its own line')
    .addOption(
      new Option('--message-rate', 'print the message count per second instead of the messages').conflicts([
        'format',
        'json',
        'verbose',
        'watch',
      ]),
    )
    .optionsGroup('End:')
    .option('-C, --count <count>', 'exit after this many messages', integer(1, 4_294_967_295))
    .option('-W, --wait <seconds>', 'time out after this long, with exit code 27', decimal(0.001, 2_000_000))
    .option('-E, --exit-after-subscribe', 'exit as soon as the broker acknowledges the subscriptions')
  return clientFlags(command)
    .addHelpText('after', formatHelp)
    .action((flags: SubFlags) => quietly(flags, io, (ownIo) => subscribe(flags, ownIo)))
}

async function subscribe(flags: SubFlags, io: Io): Promise<void> {
  const settings = await negotiatingSettings(flags, io.env, {
    name: 'sub',
    properties: ['connect', 'subscribe', 'unsubscribe', 'will', 'disconnect'],
    receiveMaximum: flags.maxInflight,
    needsVersion5:
      (flags.retainAsPublished && '--retain-as-published') ?? (flags.retainHandling && '--retain-handling'),
  })
  const { endpoint } = settings.route
  const filters = [...new Set([...(flags.topic ?? []), ...(endpoint.topic === undefined ? [] : [endpoint.topic])])]
  if (filters.length === 0 && !flags.unsubscribe) throw usageError('specify a topic filter: -t FILTER')

  let count = 0
  const counted: Printer = () => {
    count++
    return ''
  }
  const decodes = (flags.decode ?? flags.schema ?? flags.type) !== undefined
  const decoding = decodes ? new (await import('../support/client/decoding.ts')).Decoding(flags, filters) : undefined
  const plain = printerFor(flags, io)
  const printer = flags.messageRate ? counted : (decoding?.printer(plain, io) ?? plain)
  const inbox = new Inbox(flags, flags.watch && io.stdout.isTTY ? watchPrinter(printer, endpoint) : printer, io.stdout)
  const { closed } = inbox
  const receive = decoding?.following(inbox.receive) ?? inbox.receive
  await withConnection(
    flags.retainedOnly ? askingForMarkers(settings) : settings,
    io,
    { receive, reconnect: true, waitSeconds: flags.wait, closed },
    async (link, ended) => {
      if (flags.messageRate) {
        const print = (): void => {
          io.stdout.write(`${count}\n`)
          count = 0
        }
        const timer = setInterval(print, 1000)
        ended.addEventListener('abort', () => clearInterval(timer))
      }
      const markers = flags.retainedOnly && AwaitedMarkers.of(link.client)
      // A message that is acknowledged unseen would be lost for a kept session or a queue.
      if (markers) inbox.end = { markers, skipsLive: !flags.disableCleanSession && !filters.some(consumes) }
      const subscribed = changeSubscriptions(link, settings, filters, flags, inbox, io)
      await Promise.race([inbox.full, subscribed.then((waits) => (waits ? inbox.full : undefined))])
      await Promise.allSettled(inbox.clearing)
    },
  )
}

/** Subscribes and unsubscribes. @returns whether to wait for messages */
async function changeSubscriptions(
  { client }: ClientLink,
  { properties }: ClientSettings,
  filters: readonly string[],
  flags: SubFlags,
  { end }: Inbox,
  io: Io,
): Promise<boolean> {
  const { unsubscribe } = properties
  const subscribe = end ? end.markers.request(properties.subscribe) : properties.subscribe
  if (filters.length > 0) {
    const options = {
      // A topic that changes before its turn arrives only as a live message, which then needs its retain flag.
      ...((flags.retainAsPublished ?? end?.skipsLive) && { rap: true }),
      ...(flags.retainHandling && { rh: retainHandling[flags.retainHandling] }),
      ...(subscribe && { properties: subscribe }),
    }
    await subscribeTo(client, subscriptionsOf(filters, flags, io), options, io)
  }
  if (flags.unsubscribe) {
    try {
      await client.unsubscribeAsync([...flags.unsubscribe], unsubscribe ? { properties: unsubscribe } : {})
    } catch (error) {
      const code = codeOf(error as Error)
      if (code === undefined) throw error
      // Not a failure, because UNSUBACK has no reason codes in MQTT 3, and without -V both versions behave alike.
      note(io, `the broker rejected an unsubscription: ${reasonWords(code, 5)}`)
    }
  }
  return filters.length > 0 && !flags.exitAfterSubscribe
}

/** The subscriptions of `sub`. Its defaults must not lose messages of a queue or consumer group. */
function subscriptionsOf(
  filters: readonly string[],
  { qos, count, filterOut, randomFilter }: InboxFlags & { readonly qos?: QoS },
  io: Io,
): WantedSubscription[] {
  return filters.map((filter) => {
    if (!consumes(filter)) return { filter, qos: qos ?? 0 }
    if (filterOut !== undefined || randomFilter !== undefined)
      note(io, `messages from "${filter}" are consumed even if they are not shown`)
    if (qos !== 2 || count === undefined) return { filter, qos: qos ?? 1 }
    note(io, `"${filter}" uses QoS 1, because QoS 2 would also acknowledge messages beyond the -C count`)
    return { filter, qos: 1 }
  })
}
