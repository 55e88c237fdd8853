import { Command } from 'commander'
import type { Flags } from '../../node/config/overrides.ts'
import { showFlags, type ShowFlags } from '../support/output.ts'
import { configFlags } from '../support/config-flags.ts'
import type { Io } from '../support/io.ts'

export interface DoctorFlags extends Flags, ShowFlags {
  readonly bundle?: string
}

const help = `
Checks the configuration and this machine, and the node that uses the data directory, if it is running. Pass the same
flags and variables as for godwit start. To measure the disk, it writes a small file to the data directory and removes
it.
The exit code is 1 when there is an error; warnings do not count.

--bundle writes a text file for support requests. It contains no passwords, keys, tokens, topics or messages. Names
of clients, users, tenants, queues, streams, groups and nodes appear only as hashes (HMAC-SHA256), whose key is
printed, so that only you can recognise them.`

/** `godwit doctor`: finds problems of a node and its machine, and says what to do. */
export function doctorCommand(io: Io): Command {
  const command = configFlags(new Command('doctor').description('diagnose a node and its machine, and suggest fixes'))
  return showFlags(command)
    .option('--bundle <file>', 'also write a support bundle without secrets')
    .addHelpText('after', help)
    .action(async (flags: DoctorFlags) => (await import('./doctor/run.ts')).runDoctor(flags, io))
}
