import { Command } from 'commander'
import { ClusterDirectory } from '../../platform/identity/cluster-directory.ts'
import { duration } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { directoryOf, directoryOption } from './identity-flags.ts'

const help = `
The token is printed on stdout. Until it expires, anyone who has it can add one node to the cluster. On the other
machine, run:

  godwit start --join-token TOKEN --join HOST:PORT --node NAME --cluster-listen HOST:PORT --data DIR

--join is the address of a node that was started with this directory.`

interface TokenFlags {
  readonly cluster?: string
  readonly expires?: number
  readonly json?: true
}

/** `godwit cluster token`: lets one node on another machine join. */
export function tokenCommand(io: Io): Command {
  return new Command('token')
    .description('create a token with which one node on another machine can join')
    .addOption(directoryOption())
    .option('--expires <time>', 'time for which the token is valid, such as 90s, 10m or 7d (default: 1h)', duration(30))
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(({ cluster, expires = 3600, json }: TokenFlags) => {
      const path = directoryOf(cluster, io)
      const expiresMs = Date.now() + expires * 1000
      const token = new ClusterDirectory(path).token(expiresMs)
      const expiresAt = new Date(expiresMs).toISOString()
      if (json) return printRecord(io, { token, expiresAt })
      io.stdout.write(`${token}\n`)
      note(io, `valid for one node, until ${expiresAt}`)
    })
}
