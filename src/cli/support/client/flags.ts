import { isIP } from 'node:net'
import { InvalidArgumentError, Option, type Command } from 'commander'
import type { QoS } from '../../../base/message/topic.ts'
import { repeated, qos, flagParser, topicName, integer } from '../flags.ts'
import { usageError } from '../io.ts'
import { parseEndpoint, parseProxy, type Endpoint, type Proxy } from './endpoint.ts'
import { tlsFlags, type TlsFlags } from './tls.ts'

/** The values of `clientFlags`, by commander's names. */
export interface ClientFlags extends TlsFlags {
  readonly host?: string
  readonly port?: number
  readonly url?: Endpoint
  readonly ws?: true
  readonly unix?: string
  readonly proxy?: Proxy
  readonly bindAddress?: string
  readonly nodelay?: true
  readonly id?: string
  readonly idPrefix?: string
  readonly username?: string
  readonly pw?: string
  readonly pwFile?: string
  readonly protocolVersion?: 3 | 4 | 5
  readonly keepalive: number
  readonly qos?: QoS
  readonly disableCleanSession?: true
  readonly sessionExpiryInterval?: number
  readonly property?: readonly string[]
  readonly willTopic?: string
  readonly willPayload?: string
  readonly willQos?: QoS
  readonly willRetain?: true
  readonly debug?: true
  readonly quiet?: true
}

/** Adds the connection flags, which are those of mosquitto_pub and mosquitto_sub. */
export function clientFlags(command: Command): Command {
  command
    .optionsGroup('Broker:')
    .addOption(new Option('-h, --host <host>', 'broker host name or address (default: 127.0.0.1)').conflicts('url'))
    .addOption(
      new Option('-p, --port <port>', 'broker port (default: 1883, or 8883 with TLS; with --ws, 8083 or 8084)')
        .argParser(integer(1, 65_535))
        .conflicts('url'),
    )
    .option(
      '-L, --url <url>',
      'mqtt[s]://[user[:password]@]host[:port][/topic] or ws[s]://…[/path]',
      flagParser(parseEndpoint),
    )
    .addOption(new Option('--ws', 'connect over WebSocket, using the path /mqtt').conflicts('url'))
    .addOption(
      new Option('--unix <path>', 'connect to a Unix domain socket, such as /run/mosquitto.sock').conflicts([
        'host',
        'port',
        'url',
        'ws',
        'proxy',
        'bindAddress',
      ]),
    )
    .option(
      '--proxy <url>',
      'connect through a SOCKS5 proxy: socks5h://[user[:password]@]host[:port]',
      flagParser(parseProxy),
    )
    .option('-A, --bind-address <address>', 'local address to connect from', address)
    .option('--nodelay', "send small messages immediately (disables Nagle's algorithm)")
  tlsFlags(command)
    .optionsGroup('Client:')
    .addOption(new Option('-i, --id <id>', 'client ID (default: random)').conflicts('idPrefix'))
    .option('-I, --id-prefix <prefix>', 'client ID prefix; the process ID is appended')
    .option('-u, --username <name>', 'user name')
    .addOption(
      new Option('-P, --pw <password>', 'password; visible to other users of this machine').conflicts('pwFile'),
    )
    .option('--pw-file <file>', 'read the password from the first line of this file')
    .option(
      '-V, --protocol-version <version>',
      'mqttv31, mqttv311 or mqttv5 (default: mqttv5, then mqttv311)',
      flagParser(protocolVersion),
    )
    .option('-k, --keepalive <seconds>', 'keep-alive interval; 0 disables it', integer(0, 65_535), 60)
    .option('-c, --disable-clean-session', 'use a persistent session, which is kept after disconnecting; requires -i')
    .option('-x, --session-expiry-interval <seconds>', 'session expiry interval (mqttv5)', sessionExpiry)
    .option(
      '-D, --property <command name value...>',
      'MQTT 5 property, such as: -D publish content-type text/plain',
      repeated,
    )
    .option('--will-topic <topic>', 'last will topic', topicName)
    .option('--will-payload <text>', 'last will payload')
    .option('--will-qos <qos>', 'last will QoS', qos)
    .option('--will-retain', 'retain the last will')
    .option('-o, --options-file <file>', 'file with additional options, one per line, such as: -h broker.example')
    .option('-d, --debug', 'print each packet on stderr')
    .option('--quiet', 'suppress notes and errors; the exit code shows the result')
  return explainUnsupported(command)
}

/** Stands for "never" in a session's expiry interval (MQTT 5.0, 3.1.2.11.2). */
export const forever = 4_294_967_295

function protocolVersion(text: string): 3 | 4 | 5 {
  const version = versions.get(text.toLowerCase().replace(/^mqttv/, ''))
  if (version === undefined) throw new Error('It must be mqttv31, mqttv311 or mqttv5')
  return version
}
const versions = new Map<string, 3 | 4 | 5>([
  ['31', 3],
  ['3.1', 3],
  ['311', 4],
  ['3.1.1', 4],
  ['5', 5],
  ['5.0', 5],
])

function sessionExpiry(text: string): number {
  return text === '-1' || text === '∞' ? forever : integer(0, forever)(text)
}

function address(text: string): string {
  if (isIP(text) === 0) throw new InvalidArgumentError('It must be an IP address of this machine.')
  return text
}

// Flags of Mosquitto's clients that godwit does not support: what they are for, and what to use instead.
const psk = 'pre-shared keys are not supported: use --cert FILE --key FILE, or -u NAME --pw-file FILE over TLS'
const engine = 'OpenSSL engines are not supported: use a key in a file, --key FILE'
const flags: Record<string, string> = {
  '--psk <key>': psk,
  '--psk-identity <identity>': psk,
  '--tls-engine <engine>': engine,
  '--tls-engine-kpass-sha1 <hash>': engine,
  '--keyform <form>': engine,
  '-S': 'SRV lookups are not supported: specify the broker with -h HOST -p PORT',
  '--mptcp': 'Multipath TCP is not supported: omit this option to use TCP',
  '--version': 'this is not supported after a command: use "godwit version"',
}

/** Lets a command explain these flags, in place of "unknown option". */
function explainUnsupported(command: Command): Command {
  for (const [name, explanation] of Object.entries(flags)) {
    const option = new Option(name).hideHelp()
    command.addOption(option)
    command.on(`option:${option.name()}`, (value: string | null) => {
      // PEM is the default of Mosquitto, and the only format of keys that godwit reads.
      if (value === 'pem' && option.name() === 'keyform') return
      throw usageError(`${option.long ?? option.short}: ${explanation}`)
    })
  }
  return command
}
