import { Command } from 'commander'
import { showFlags, type ShowFlags } from '../support/output.ts'
import { loginFlags, type LoginFlags, loginSettings, topicPrefix } from '../support/client/login.ts'
import { decimal, repeated, protocolVersion } from '../support/flags.ts'
import type { Io } from '../support/io.ts'

export interface ConformanceFlags extends LoginFlags, ShowFlags {
  readonly prefix: string
  readonly only?: readonly string[]
  readonly timeout: number
}

const help = `
Each check uses random client IDs and topics under PREFIX/RANDOM, and removes its sessions and retained messages. Some
checks send an invalid packet. The user needs all permissions under the prefix. A check is skipped if the broker states
that it lacks the feature. The exit code is 1 if a check fails.`

/** `godwit conformance`: checks any broker against clauses of the MQTT standards. */
export function conformanceCommand(io: Io): Command {
  const command = new Command('conformance')
    .description('test a broker against selected clauses of MQTT 3.1.1 and 5.0')
    .argument('<url>', 'broker URL: mqtt[s]://host[:port] or ws[s]://host[:port][/path]')
    .option('-V, --protocol-version <version>', 'mqttv311 or mqttv5 (default: both)', protocolVersion)
    .option('--only <text>', 'only checks whose clause or description contains the text; may be repeated', repeated)
    .option('--prefix <text>', 'topic prefix', topicPrefix, 'conformance')
    .option('--timeout <s>', 'timeout for each response', decimal(0.01, 3600), 10)
  return loginFlags(showFlags(command))
    .addHelpText('after', help)
    .action(async (url: string, flags: ConformanceFlags) =>
      (await import('./conformance/run.ts')).conformance(await loginSettings(url, flags, io), flags, io),
    )
}
