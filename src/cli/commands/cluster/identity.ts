import { Argument, Command, Option } from 'commander'
import { hostPortText, parseHostPort } from '../../../base/util/host-port.ts'
import { openDataFolder } from '../../../base/platform/files/data-folder.ts'
import { ClusterDirectory, initCluster } from '../../../base/platform/identity/cluster-directory.ts'
import { isNodeName } from '../../../base/platform/identity/cluster-names.ts'
import {
  rotateKey,
  rotationStatus,
  type RotationStep,
  rotationSteps,
} from '../../../base/platform/identity/key-rotation.ts'
import { expiryOf, joinCluster } from '../../../base/platform/identity/node-identity.ts'
import { anyOf, localFiles, locatingOption } from '../../support/config-option.ts'
import { dataOfEnvironment, duration, flagParser, repeatedly, type CommonFlags } from '../../support/flags.ts'
import { note, usageError, type Io } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { shellWord } from '../../support/text.ts'
import { printRotation } from './rotation-report.ts'

function directoryOption(): Option {
  return new Option('--cluster <directory>', 'cluster directory (default: GODWIT_CLUSTER_DIRECTORY)')
}

/** @throws CliError when neither the flag nor the environment names the cluster directory */
function directoryOf(flag: string | undefined, { env }: Io): string {
  const path = flag ?? env['GODWIT_CLUSTER_DIRECTORY']
  if (!path) throw usageError('specify the cluster directory with --cluster DIR (godwit cluster init creates it)')
  return path
}

/** A start with another data directory ignores ./godwit.yaml, so the node would run without its log-ins. */
function configFlag(given: string | undefined, { env }: Io): string {
  const file = given ?? (env['GODWIT_CONFIG'] || localFiles()[0])
  return file === undefined ? '' : ` --config ${shellWord(file)}`
}

const nodeName = flagParser((text: string): string => {
  if (isNodeName(text)) return text
  throw new Error(
    'A node name must be at most 63 lowercase letters, digits and hyphens, and cannot start or end with a hyphen',
  )
})

const initHelp = `
Keep the directory secret: anyone who can read it can impersonate any cluster node. Start nodes on this machine
with --cluster DIRECTORY. For a node on another machine, create a token with godwit cluster token instead of
copying the directory.`

/** `godwit cluster init`: creates the directory of a new cluster. */
export function initCommand(io: Io): Command {
  return new Command('init')
    .description('create a cluster: a certificate authority (CA) for its nodes, and a secret for join tokens')
    .argument('<directory>', 'directory to create')
    .option('--json', 'print JSON')
    .addHelpText('after', initHelp)
    .action(async (directory: string, { json }: { json?: true }) => {
      const clusterId = await initCluster(directory)
      if (json) return printRecord(io, { clusterId, directory })
      const word = shellWord(directory)
      note(io, `created cluster ${clusterId} in ${directory}; keep this directory secret. Start the first node:`)
      note(
        io,
        `  ${io.invocation} start --cluster ${word} --node a --cluster-listen 127.0.0.1:7001 --data ./a${configFlag(undefined, io)}`,
      )
    })
}

const tokenHelp = `
The token is printed to stdout. Until it expires, anyone who has it can add one node to the cluster. On the other
machine, run:

  godwit start --join-token TOKEN --join HOST:PORT --node NAME --cluster-listen HOST:PORT --data DIR --config FILE

--join is the address of a node that was started with this directory. --config supplies the authentication settings and
ACL rules.`

interface TokenFlags extends CommonFlags {
  readonly cluster?: string
  readonly expires?: number
}

/** `godwit cluster token`: lets one node on another machine join. */
export function tokenCommand(io: Io): Command {
  return new Command('token')
    .description('create a join token for one node on another machine')
    .addOption(locatingOption(anyOf('--cluster', 'GODWIT_CLUSTER_DIRECTORY')))
    .addOption(directoryOption())
    .option('--expires <time>', 'token lifetime, such as 90s, 10m or 7d (default: 1h)', duration(30))
    .option('--json', 'print JSON')
    .addHelpText('after', tokenHelp)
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

const joinHelp = `
Run this on the node's machine while the node is stopped. The certificate is stored in the data directory, so
godwit start needs no token. Without a token, the command updates the certificates of a node that has already joined,
for example one that was stopped during a step of godwit cluster rotate-key.`

interface JoinFlags extends CommonFlags {
  readonly joinToken?: string
}

/** `godwit cluster join ADDRESS`: gets the certificate of a node without starting it. */
export function joinCommand(io: Io): Command {
  return new Command('join')
    .description("obtain or update a node's certificate on a machine without the cluster directory")
    .argument('<address>', 'cluster address of a node that was started with --cluster', flagParser(checkedAddress))
    .option('--join-token <token>', 'token from godwit cluster token')
    .option('--node <name>', 'name of this node; required with a token', nodeName)
    .addOption(locatingOption())
    .option('--data <directory>', 'data directory of this node (default: GODWIT_DATA)')
    .option('--json', 'print JSON')
    .addHelpText('after', joinHelp)
    .action((address: string, flags: JoinFlags) => join(address, flags, io))
}

async function join(address: string, flags: JoinFlags, io: Io): Promise<void> {
  const { joinToken, data = dataOfEnvironment(io.env) } = flags
  if (!data) throw usageError("specify this node's data directory with --data DIR")
  if (joinToken !== undefined && flags.node === undefined) throw usageError("specify this node's name with --node NAME")
  // Takes the lock: a running node would keep its old certificate.
  const folder = await openDataFolder(data, joinToken !== undefined)
  const identity = await joinCluster({ address, joinToken, node: flags.node, data }).finally(() => folder.close())
  const { clusterId, node } = identity
  const expiresAt = new Date(expiryOf(identity)).toISOString()
  if (flags.json) return printRecord(io, { clusterId, node, expiresAt })
  note(io, `node ${node} has a certificate for cluster ${clusterId}, valid until ${expiresAt}. Start it:`)
  const words = `--node ${node} --join ${shellWord(address)} --cluster-listen HOST:PORT --data ${shellWord(data)}`
  note(io, `  ${io.invocation} start ${words}${configFlag(flags.config, io)}`)
}

function checkedAddress(text: string): string {
  const parsed = parseHostPort(text)
  if (typeof parsed === 'string') throw new Error(parsed)
  return hostPortText(parsed)
}

const rotateKeyHelp = `
Run every step on the same cluster directory, on a machine that can reach every node's cluster port. The steps:

  prepare   creates the new key; nodes trust both keys
  switch    nodes receive certificates signed with the new key
  finish    deletes the old key; nodes no longer trust it

Running nodes apply each step without a restart. The command succeeds only when every member has confirmed the step.
Otherwise it exits with 5 and says what to do, such as which files to copy to which node. Do that, then repeat the step.
Each step invalidates all earlier join tokens.`

interface RotateFlags extends CommonFlags {
  readonly cluster?: string
  readonly join?: readonly string[]
  readonly without?: readonly string[]
}

/** `godwit cluster rotate-key STEP`: replaces the certificate authority and the join secret. */
export function rotateKeyCommand(io: Io): Command {
  return new Command('rotate-key')
    .description('rotate the certificate authority (CA) key and the join token secret while the cluster is running')
    .addArgument(new Argument('<step>', 'step to run; status changes nothing').choices([...rotationSteps, 'status']))
    .addOption(locatingOption(anyOf('--cluster', 'GODWIT_CLUSTER_DIRECTORY')))
    .addOption(directoryOption())
    .option(
      '--join <address>',
      'cluster address of a running node, for a directory that no node uses (may be repeated)',
      repeatedly(flagParser(checkedAddress)),
    )
    .option(
      '--without <node>',
      'exclude a lost or removed node: it will not receive a new certificate (may be repeated)',
      repeatedly(nodeName),
    )
    .option('--json', 'print JSON')
    .addHelpText('after', rotateKeyHelp)
    .action((step: RotationStep | 'status', flags: RotateFlags) => rotate(step, flags, io))
}

async function rotate(step: RotationStep | 'status', flags: RotateFlags, io: Io): Promise<void> {
  const { cluster, join: seeds = [], without = [], json = false } = flags
  const path = directoryOf(cluster, io)
  if (step === 'status' && without.length > 0) throw usageError('--without requires a step: prepare, switch or finish')
  const status =
    step === 'status' ? await rotationStatus(path, seeds) : await rotateKey(path, step, { join: seeds, without })
  const where = [`--cluster ${shellWord(path)}`, ...seeds.map((address) => `--join ${shellWord(address)}`)].join(' ')
  const commandFor = (next: RotationStep): string => `${io.invocation} cluster rotate-key ${next} ${where}`
  printRotation(io, status, { step, without, json, commandFor })
}
