import { Command } from 'commander'
import { parseHostPort } from '../../config/host-port.ts'
import { openDataFolder } from '../../platform/files/data-folder.ts'
import { expiryOf, joinCluster } from '../../platform/identity/node-identity.ts'
import { flagParser, usageError, type CommonFlags } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { shellWord } from '../terminal.ts'
import { nodeName } from './identity-flags.ts'

const help = `
Run it on the machine of the node, while the node is stopped. The certificate is stored in the data directory, so
godwit start needs no token. Without a token, the command updates the certificates of a node that has joined before,
as each step of godwit cluster rotate-key requires.

Examples:
  godwit cluster join 10.0.0.1:7001 --join-token TOKEN --node d --data ./d
  godwit cluster join 10.0.0.1:7001 --data ./d`

interface JoinFlags extends CommonFlags {
  readonly joinToken?: string
  readonly data?: string
}

/** `godwit cluster join ADDRESS`: gets the certificate of a node without starting it. */
export function joinCommand(io: Io): Command {
  return new Command('join')
    .description('get or update the certificate of a node on a machine without the cluster directory')
    .argument('<address>', 'cluster address of a node that was started with --cluster', flagParser(checkedAddress))
    .option('--join-token <token>', 'token from godwit cluster token')
    .option('--node <name>', 'name of this node; required with a token', nodeName)
    .option('--data <directory>', 'data directory of this node (default: GODWIT_DATA)')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action((address: string, flags: JoinFlags) => join(address, flags, io))
}

async function join(address: string, flags: JoinFlags, io: Io): Promise<void> {
  const { joinToken, data = io.env['GODWIT_DATA'] } = flags
  if (!data) throw usageError('name the data directory of this node: --data DIR')
  if (joinToken !== undefined && flags.node === undefined) throw usageError('name this node: --node NAME')
  // Takes the lock: a running node would keep its old certificate, but count as updated in a key rotation.
  const folder = await openDataFolder(data, joinToken !== undefined)
  const identity = await joinCluster({ address, joinToken, node: flags.node, data }).finally(() => folder.close())
  const { clusterId, node } = identity
  const expiresAt = new Date(expiryOf(identity)).toISOString()
  if (flags.json) return printRecord(io, { clusterId, node, expiresAt })
  note(io, `node ${node} has a certificate of cluster ${clusterId}, valid until ${expiresAt}. Start it:`)
  const words = `--node ${node} --join ${shellWord(address)} --cluster-listen HOST:PORT --data ${shellWord(data)}`
  note(io, `  ${io.invocation} start ${words}`)
}

function checkedAddress(text: string): string {
  const parsed = parseHostPort(text)
  if (typeof parsed === 'string') throw new Error(parsed)
  return text
}
