import { Command } from 'commander'
import type { QoS } from '../../message/topic.ts'
import { showFlags, type ShowFlags } from '../support/output.ts'
import { loginFlags, type LoginFlags, loginSettings, topicPrefix } from '../support/client/login.ts'
import { decimal, protocolVersion, qos, integer } from '../support/flags.ts'
import type { Io } from '../support/io.ts'

export interface SimulateFlags extends LoginFlags, ShowFlags {
  readonly devices: number
  readonly seconds: number
  readonly interval: number
  readonly drop: number
  readonly seed: number
  readonly prefix: string
  readonly qos: QoS
  readonly timeout: number
  readonly keep?: true
}

const help = `
Each device has the client id PREFIX-NUMBER, and publishes to these topics:
  PREFIX/NUMBER/telemetry   sequence number, temperature and humidity as JSON
  PREFIX/NUMBER/state       whether it is heating, as JSON; retained, published when it changes
  PREFIX/NUMBER/status      online or offline; retained, offline is its will
The exit code is 1 if a connection or message failed, other than by --drop.`

/** `godwit simulate`: a fleet of thermostats for any MQTT broker. */
export function simulateCommand(io: Io): Command {
  const command = new Command('simulate')
    .description('simulate a fleet of devices with telemetry, retained state, wills and reconnects')
    .argument('[url]', 'address of the broker', 'mqtt://127.0.0.1:1883')
    .option('-n, --devices <n>', 'number of devices', integer(1, 10_000), 10)
    .option('--seconds <s>', 'duration of the simulation', decimal(0.01, 86_400), 60)
    .option('--interval <seconds>', 'time between two readings of a device', decimal(0.01, 3600), 1)
    .option('--drop <percent>', 'chance that a device loses its connection after a reading', decimal(0, 100), 1)
    .option('--seed <n>', 'the same seed gives the same readings and lost connections', integer(0, 2 ** 32 - 1), 1)
    .option('--prefix <text>', 'prefix of client ids and topics', topicPrefix, 'simulate')
    .option('-q, --qos <qos>', 'QoS of the telemetry', qos, 1)
    .option('-V, --protocol-version <version>', 'mqttv311 or mqttv5 (default: mqttv311)', protocolVersion)
    .option('--timeout <s>', 'time limit for each answer, and in addition to --seconds', decimal(0.1, 3600), 30)
    .option('--keep', 'do not remove the retained messages at the end')
  return loginFlags(showFlags(command))
    .addHelpText('after', help)
    .action(async (url: string, flags: SimulateFlags) =>
      (await import('./simulate/fleet.ts')).simulate(loginSettings(url, flags, io), flags, io),
    )
}
