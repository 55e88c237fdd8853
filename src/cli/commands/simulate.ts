import { type Command, Option } from 'commander'
import type { QoS } from '../../base/message/topic.ts'
import { adminCommand, type AdminFlags, otherNode } from '../support/admin/client.ts'
import { showFlags, type ShowFlags } from '../support/output.ts'
import { loginFlags, type LoginFlags, loginSettings, topicPrefix } from '../support/client/login.ts'
import { decimal, protocolVersion, qos, integer } from '../support/flags.ts'
import type { Io } from '../support/io.ts'

export interface SimulateFlags extends LoginFlags, ShowFlags, AdminFlags {
  readonly devices: number
  readonly seconds: number
  readonly interval: number
  readonly drop: number
  readonly seed: number
  readonly prefix: string
  readonly qos: QoS
  readonly timeout: number
  readonly keep?: true
  readonly faults?: true
}

const help = `
Each device uses the client ID PREFIX-NUMBER, and publishes to these topics:
  PREFIX/NUMBER/telemetry   sequence number, temperature and humidity as JSON
  PREFIX/NUMBER/state       whether it is heating, as JSON; retained, published when it changes
  PREFIX/NUMBER/status      online or offline; retained, offline is its last will
The exit code is 1 if a connection or message failed, other than by --drop or --faults.

--faults shows the four states of godwit devices ls. In every ten devices, the second goes silent after its first reading,
the third then uses a wrong password, and the fourth never connects. It needs 4 to 100 devices, and a godwit broker with
authentication, such as one set up by godwit init. Each device gets a user PREFIX-NUMBER in the built-in database, in the
group simulate, and topics under devices/PREFIX-NUMBER. The users and devices are removed on exit; existing users are
never changed.
Only --faults uses the REST API options.`

/** `godwit simulate`: a fleet of thermostats for any MQTT broker. */
export function simulateCommand(io: Io): Command {
  const description = 'simulate a fleet of devices with telemetry, retained state, last wills and reconnects'
  // Without --faults, only the URL selects the broker, so no configuration file is read.
  const alternative: typeof otherNode = (flags, env) => (flags['faults'] ? otherNode(flags, env) : '--faults')
  const faults = new Option('--faults', 'make some devices go silent, use a wrong password, or never connect')
  const command = adminCommand('simulate', description, false, alternative)
    .argument('[url]', 'broker URL', 'mqtt://127.0.0.1:1883')
    .option('-n, --devices <n>', 'number of devices', integer(1, 10_000), 10)
    .option('--seconds <s>', 'duration of the simulation', decimal(0.01, 86_400), 60)
    .option('--interval <seconds>', "interval between each device's readings", decimal(0.01, 3600), 1)
    .option('--drop <percent>', 'probability that a device loses its connection after a reading', decimal(0, 100), 1)
    .option(
      '--seed <n>',
      'random seed; the same seed reproduces the same readings and lost connections',
      integer(0, 2 ** 32 - 1),
      1,
    )
    .option('--prefix <text>', 'prefix for client IDs and topics', topicPrefix, 'simulate')
    .option('-q, --qos <qos>', 'QoS of the telemetry', qos, 1)
    .option('-V, --protocol-version <version>', 'mqttv311 or mqttv5 (default: mqttv311)', protocolVersion)
    .option(
      '--timeout <s>',
      'timeout for each response, and extra time allowed beyond --seconds',
      decimal(0.1, 3600),
      30,
    )
    .option('--keep', 'keep the retained messages on exit')
    .addOption(faults.conflicts(['username', 'pwFile']))
  return loginFlags(showFlags(command))
    .addHelpText('after', help)
    .action(async (url: string, flags: SimulateFlags) =>
      (await import('./simulate/fleet.ts')).simulate(await loginSettings(url, flags, io), flags, io),
    )
}
