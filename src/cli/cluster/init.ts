import { Command } from 'commander'
import { initCluster } from '../../platform/identity/cluster-directory.ts'
import { type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { shellWord } from '../terminal.ts'

const help = `
Keep the directory secret: anyone who can read it can pose as any node of the cluster. Start nodes on this machine
with --cluster DIRECTORY. For a node on another machine, create a token with godwit cluster token; do not copy the
directory.`

/** `godwit cluster init`: creates the directory of a new cluster. */
export function initCommand(io: Io): Command {
  return new Command('init')
    .description('create a cluster: the certificate authority of its nodes, and a secret for tokens')
    .argument('<directory>', 'directory to create')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action(async (directory: string, { json }: { json?: true }) => {
      const clusterId = await initCluster(directory)
      if (json) return printRecord(io, { clusterId, directory })
      const word = shellWord(directory)
      note(io, `cluster ${clusterId} is in ${directory}; keep it secret. Start the first node:`)
      note(io, `  ${io.invocation} start --cluster ${word} --node a --cluster-listen 127.0.0.1:7001 --data ./a`)
    })
}
