import { Argument, Command } from 'commander'
import { ClusterDirectory } from '../../platform/identity/cluster-directory.ts'
import { nextStep, rotateKey, type RotationStep, rotationSteps } from '../../platform/identity/key-rotation.ts'
import { repeatedly, usageError } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { shellWord } from '../terminal.ts'
import { directoryOf, directoryOption, nodeName } from './identity-flags.ts'

const help = `
Run it on the machine with the cluster directory. The steps:

  prepare   creates the new key; nodes trust both keys
  switch    nodes get certificates of the new key
  finish    deletes the old key; nodes no longer trust it

After each step, restart the nodes one at a time, first those that have the directory. For each other node, run
godwit cluster join while it is stopped. A step is refused until all nodes have applied the previous one. Each step
makes all earlier join tokens invalid.

Examples:
  godwit cluster rotate-key prepare --cluster ./cluster
  godwit cluster rotate-key status --cluster ./cluster
  godwit cluster rotate-key switch --cluster ./cluster --without lost-node
  godwit cluster rotate-key finish --cluster ./cluster`

interface RotateFlags {
  readonly cluster?: string
  readonly without?: readonly string[]
  readonly json?: true
}

/** `godwit cluster rotate-key STEP`: replaces the certificate authority and the join secret. */
export function rotateKeyCommand(io: Io): Command {
  return new Command('rotate-key')
    .description('replace the key of the certificate authority and the secret for tokens, while the cluster runs')
    .addArgument(new Argument('<step>', 'step to take; status changes nothing').choices([...rotationSteps, 'status']))
    .addOption(directoryOption())
    .option(
      '--without <node>',
      'exclude a lost or removed node: it gets no new certificate (may be repeated)',
      repeatedly(nodeName),
    )
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action((step: RotationStep | 'status', flags: RotateFlags) => rotate(step, flags, io))
}

async function rotate(step: RotationStep | 'status', { cluster, without, json }: RotateFlags, io: Io): Promise<void> {
  const path = directoryOf(cluster, io)
  if (step !== 'status') await rotateKey(path, step, without ?? [])
  else if (without) throw usageError('--without needs a step: prepare, switch or finish')
  const directory = new ClusterDirectory(path)
  const nodes = directory.nodes()
  const next = nextStep(directory)
  if (json) return printRecord(io, { next, nodes })
  for (const { node, updated } of nodes) io.stdout.write(`${node}\t${updated ? 'up to date' : 'needs a restart'}\n`)
  const isApplied = nodes.every(({ updated }) => updated)
  if (!isApplied) {
    note(io, 'restart the nodes one at a time, first those that have the cluster directory')
    note(io, `while a node without it is stopped, run there: ${io.invocation} cluster join HOST:PORT --data DIR`)
  }
  if (next !== 'prepare')
    note(io, `next step: ${io.invocation} cluster rotate-key ${next} --cluster ${shellWord(path)}`)
  else note(io, isApplied ? 'no rotation is in progress' : 'each node trusts the old key until then')
}
